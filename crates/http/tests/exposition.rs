//! Prometheus' text format.

use klamm_http::exposition::{Kind, Page};

#[test]
fn families_have_their_type_and_texts_are_escaped() {
    let mut page = Page::default();
    page.family("cache_total", Kind::Gauge, "");
    page.sample(&[], &1.5);
    page.family("seen", Kind::Counter, "Things \"seen\",\nor \\not.");
    page.sample(&[("group", "a\\b\"c\nd"), ("topic", "t")], &7);
    page.family("took_ms", Kind::Histogram, "Time taken.");
    page.sample_of("_bucket", &[("le", "+Inf")], &2);
    let expected = r#"# TYPE cache_total gauge
cache_total 1.5
# HELP seen Things "seen",\nor \\not.
# TYPE seen counter
seen{group="a\\b\"c\nd",topic="t"} 7
# HELP took_ms Time taken.
# TYPE took_ms histogram
took_ms_bucket{le="+Inf"} 2
"#;
    assert_eq!(page.into_string(), expected);
}
