//! The Rust tutorial: its page shows the program in `tutorial/main.rs`, and that program's own test passes.

#[allow(
    dead_code,
    reason = "only the example runs `main` and the consumer's loop"
)]
#[path = "../tutorial/main.rs"]
mod program;

#[test]
fn the_page_shows_the_whole_program() {
    let page = include_str!("../../docs/tutorials/rust.md");
    let blocks = Vec::from_iter(
        page.split("```")
            .filter_map(|block| block.strip_prefix("rust\n")),
    );
    let (_head, program) = include_str!("../tutorial/main.rs")
        .split_once("\n\n")
        .unwrap();
    assert_eq!(blocks.join("\n"), program);
}
