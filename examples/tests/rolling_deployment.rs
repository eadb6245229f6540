//! The rolling deployment prints the output that its README shows.

#[allow(dead_code, reason = "only the example runs `main`")]
#[path = "../rolling-deployment/main.rs"]
mod program;

#[tokio::test]
async fn both_instances_are_replaced_and_no_order_is_lost_or_counted_twice() {
    let mut printed = String::new();
    program::run(None, &mut |line| printed += &(line + "\n"))
        .await
        .unwrap();
    let readme = include_str!("../rolling-deployment/README.md");
    assert_eq!(
        Some(printed.as_str()),
        readme
            .split("```")
            .find_map(|block| block.strip_prefix("text\n"))
    );
}
