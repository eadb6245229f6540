//! One user cannot take what the others need.

use klamm_console::Masks;

use crate::Page;
use crate::company::Company;

#[tokio::test]
async fn a_user_who_has_all_her_tails_leaves_some_to_others() {
    let company = Company::new(Masks::default()).await;
    let (ann, admin) = (&company.ann, &company.admin);
    admin
        .post("/new-topic", &[("name", "t"), ("partitions", "1")])
        .await
        .is(303);
    company.allow("TOPIC", "t", &["READ"]).await;
    let mut tails = Vec::new();
    for _ in 0..8 {
        tails.push(ann.events("/topics/t").await.error_for_status().unwrap());
    }
    let refused = ann.events("/topics/t").await;
    Page {
        status: refused.status().as_u16(),
        html: refused.text().await.unwrap(),
    }
    .is(429)
    .has("your share of live tails");
    ann.get("/topics/t").await.is(200);
    assert_eq!(admin.events("/topics/t").await.status(), 200);
}
