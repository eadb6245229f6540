//! Deleting SCRAM credentials on the Users page.

use klamm_harness::waiting::{becomes, until_async};

use crate::Site;

#[tokio::test]
async fn deleting_a_credential_keeps_other_mechanisms_and_other_users() {
    let site = Site::new().await;
    for (user, mechanism) in [
        ("ann", "SCRAM-SHA-256"),
        ("ann", "SCRAM-SHA-512"),
        ("anna", "SCRAM-SHA-256"),
    ] {
        let fields = [("user", user), ("mechanism", mechanism), ("password", "pw")];
        site.visitor.post("/users", &fields).await.is(303);
    }
    let buttons = until_async("three credentials are listed", async || {
        let page = site.visitor.get("/users").await;
        let buttons = page.find(r#"name="delete" value="(.*?)""#);
        (buttons.len() == 3).then_some(buttons)
    })
    .await;

    site.visitor
        .post("/users", &[("delete", &buttons[0])])
        .await
        .is(303);

    becomes(["ann SCRAM-SHA-512", "anna SCRAM-SHA-256"], async || {
        let users = site.admin().describe_user_scram_credentials(&[]).await;
        let mut remaining = Vec::new();
        for (user, credentials) in users.unwrap() {
            for credential in credentials {
                remaining.push(format!("{user} {}", credential.mechanism.mechanism_name()));
            }
        }
        remaining
    })
    .await;
}
