//! Sub-topologies: nodes that are connected by edges or by stores.

/// Finds connected groups. Groups are numbered by their first member.
pub(crate) struct Groups(Vec<usize>);

impl Groups {
    pub(crate) fn new(count: usize) -> Self {
        Self((0..count).collect())
    }

    /// Returns the first member of this one's group.
    pub(crate) fn root(&self, mut member: usize) -> usize {
        while self.0[member] != member {
            member = self.0[member];
        }
        member
    }

    pub(crate) fn unite(&mut self, a: usize, b: usize) {
        let a = self.root(a);
        let b = self.root(b);
        self.0[a.max(b)] = a.min(b);
    }

    /// The members of each group, in order.
    pub(crate) fn members(&self) -> Vec<Vec<usize>> {
        let mut groups: Vec<(usize, Vec<usize>)> = Vec::new();
        for member in 0..self.0.len() {
            let root = self.root(member);
            match groups.iter_mut().find(|(first, _)| *first == root) {
                Some((_, members)) => members.push(member),
                None => groups.push((root, vec![member])),
            }
        }
        groups.into_iter().map(|(_, members)| members).collect()
    }
}
