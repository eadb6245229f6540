//! One caller's expired tokens or stalled requests hold nobody else up, at the proxy and at the registry.

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use klamm_harness::http::stall_until_rejected;
use klamm_http::limits::USER_CONNECTIONS_MAX;
use serde_json::json;

use crate::stage::Stage;

fn token(life_seconds: i64) -> String {
    let claims = json!({"sub": "ann", "exp": jiff::Timestamp::now().as_second() + life_seconds});
    [json!({"alg": "none"}), claims]
        .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()) + ".")
        .concat()
}

#[tokio::test]
async fn a_token_that_the_broker_still_tolerates_is_refused_once_it_has_expired() {
    let stage = Stage::start(&[]).await;
    for line in [
        "GET /topics".to_owned(),
        format!("GET {}/subjects", stage.registry),
    ] {
        let ask = async |life| {
            stage
                .request("", &line, "", "")
                .bearer_auth(token(life))
                .send()
                .await
                .unwrap()
        };
        assert_eq!(ask(3600).await.status(), 200, "{line}");
        let refused = ask(-2).await;
        assert_eq!(refused.status(), 401, "{line}");
        assert_eq!(
            refused.headers()["www-authenticate"],
            r#"Bearer realm="Klamm", error="invalid_token""#
        );
    }
}

#[tokio::test]
async fn a_user_whose_requests_stall_uses_up_only_her_own_connections() {
    let stage = Stage::start(&[("klamm.requests.per.second", "1000000")]).await;
    for (url, path) in [
        (&stage.rest, "/consumers/group"),
        (&stage.registry, "/subjects/own/versions"),
    ] {
        let address = url.trim_start_matches("http://");
        let ann = format!("Basic {}", BASE64_STANDARD.encode("ann:secret"));
        let _stalled = stall_until_rejected(address, path, &ann, USER_CONNECTIONS_MAX).await;
        assert_eq!(
            stage.call("eve", &format!("GET {url}/"), "", "").await.0,
            200,
            "{url}"
        );
    }
}
