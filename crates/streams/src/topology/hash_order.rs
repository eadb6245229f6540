//! The orders in which the JVM's collections walk names.
//!
//! Kafka Streams puts nodes and stores into hash sets, and what it prints and in which order it
//! opens stores follows from that. To be equal to the letter, the same order is computed here.

/// Slots of an empty table.
const CAPACITY_MIN: usize = 16;

/// Java's hash of a string, spread as `HashMap` does.
fn hash(name: &str) -> u32 {
    let hash = name.encode_utf16().fold(0_u32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(unit.into())
    });
    hash ^ (hash >> 16)
}

/// The order in which a `HashSet` walks names that were added in this order.
pub(crate) fn hash_order<'n>(names: impl IntoIterator<Item = &'n str>) -> Vec<&'n str> {
    let mut names: Vec<_> = names.into_iter().collect();
    let mut capacity = CAPACITY_MIN;
    // Java's table doubles when it is more than three quarters full.
    while names.len() * 4 > capacity * 3 {
        capacity *= 2;
    }
    names.sort_by_key(|name| hash(name) as usize & (capacity - 1));
    names
}

#[derive(Clone, Copy)]
struct Link {
    item: usize,
    parent: Option<usize>,
    children: [Option<usize>; 2],
    is_red: bool,
}

/// The order of a `TreeSet` whose elements change their rank while others are added: an element
/// stays where it was put, so the result depends on the tree's shape, and this is the same
/// red-black tree.
#[derive(Clone, Default)]
pub(crate) struct ShapedSet {
    links: Vec<Link>,
    root: Option<usize>,
}

const LEFT: usize = 0;
const RIGHT: usize = 1;

impl ShapedSet {
    /// Adds an item; `is_before` says whether it belongs before another one, as of now.
    pub(crate) fn add(&mut self, item: usize, is_before: impl Fn(usize) -> bool) {
        let mut parent = None;
        let mut side = LEFT;
        let mut next = self.root;
        while let Some(current) = next {
            if self.links[current].item == item {
                return;
            }
            side = if is_before(self.links[current].item) {
                LEFT
            } else {
                RIGHT
            };
            parent = next;
            next = self.links[current].children[side];
        }

        let added = self.links.len();
        self.links.push(Link {
            item,
            parent,
            children: [None; 2],
            is_red: true,
        });
        match parent {
            Some(parent) => self.links[parent].children[side] = Some(added),
            None => self.root = Some(added),
        }
        self.balance(added);
    }

    fn is_red(&self, link: Option<usize>) -> bool {
        link.is_some_and(|link| self.links[link].is_red)
    }

    /// Repairs the tree after the red `link` was added, so that no red link has a red parent.
    fn balance(&mut self, mut link: usize) {
        while let Some(parent) = self.links[link]
            .parent
            .filter(|parent| self.links[*parent].is_red)
        {
            // The root is black, so a red parent always has a parent.
            let Some(grandparent) = self.links[parent].parent else {
                break;
            };
            // This is the parent's side, `LEFT` or `RIGHT`, and `1 - side` is the other one.
            let side = usize::from(self.links[grandparent].children[RIGHT] == Some(parent));
            let uncle = self.links[grandparent].children[1 - side];
            // With a red uncle, a change of colours moves the conflict two levels up.
            if let Some(uncle) = uncle.filter(|uncle| self.is_red(Some(*uncle))) {
                self.links[parent].is_red = false;
                self.links[uncle].is_red = false;
                self.links[grandparent].is_red = true;
                link = grandparent;
                continue;
            }

            // Otherwise an inner child is first rotated to the outside. Then `top` takes the grandparent's place.
            let mut top = parent;
            if self.links[parent].children[1 - side] == Some(link) {
                self.rotate(parent, side);
                (top, link) = (link, parent);
            }
            self.links[top].is_red = false;
            self.links[grandparent].is_red = true;
            self.rotate(grandparent, 1 - side);
        }

        if let Some(root) = self.root {
            self.links[root].is_red = false;
        }
    }

    /// Moves a link down to the side; its child of the other side takes its place.
    fn rotate(&mut self, link: usize, side: usize) {
        let Some(up) = self.links[link].children[1 - side] else {
            return;
        };
        let inner = self.links[up].children[side];
        self.links[link].children[1 - side] = inner;
        if let Some(inner) = inner {
            self.links[inner].parent = Some(link);
        }

        let parent = self.links[link].parent;
        self.links[up].parent = parent;
        match parent {
            Some(parent) => {
                let of = usize::from(self.links[parent].children[RIGHT] == Some(link));
                self.links[parent].children[of] = Some(up);
            }
            None => self.root = Some(up),
        }

        self.links[up].children[side] = Some(link);
        self.links[link].parent = Some(up);
    }

    /// All items in order.
    pub(crate) fn items(&self) -> Vec<usize> {
        let mut items = Vec::new();
        self.walk(self.root, &mut items);
        items
    }

    fn walk(&self, link: Option<usize>, items: &mut Vec<usize>) {
        if let Some(link) = link {
            self.walk(self.links[link].children[LEFT], items);
            items.push(self.links[link].item);
            self.walk(self.links[link].children[RIGHT], items);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_of_fixed_ranks_is_sorted() {
        let mut set = ShapedSet::default();
        let numbers = [5, 3, 8, 1, 4, 7, 9, 2, 6, 0, 3];
        numbers
            .iter()
            .for_each(|&number| set.add(number, |other| number < other));
        assert_eq!(set.items(), (0..10).collect::<Vec<_>>());
    }

    #[test]
    fn names_are_walked_as_in_java() {
        assert_eq!(hash("in1"), 104_364 ^ (104_364 >> 16));
        assert_eq!(hash_order(["in1", "in2"]), ["in2", "in1"]);
    }
}
