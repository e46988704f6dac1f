//! Keeps docs/services/time.md up to date: each of its Rust blocks must quote the service exactly.

#[test]
fn the_code_in_the_guide_is_that_of_the_service() {
    let guide = include_str!("../../../../docs/services/time.md");
    let code = [include_str!("../../src/machine.rs"), include_str!("../../src/lib.rs")].concat();

    let blocks = guide.split("```rust\n").skip(1).filter_map(|rest| rest.split_once("```"));
    let blocks: Vec<&str> = blocks.map(|(block, _)| block).collect();
    assert!(!blocks.is_empty(), "the guide has no Rust blocks");

    for block in blocks {
        assert!(code.contains(block), "these lines are not in the service:\n{block}");
    }
}
