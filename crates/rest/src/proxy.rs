//! The state that all requests share.

use klamm_http::budget::Budget;
use klamm_http::guard::Guard;
use klamm_http::server::Bodies;

use crate::Config;
use crate::instances::Instances;
use crate::rate::Rates;
use crate::users::Users;

pub(crate) struct Proxy {
    pub(crate) config: Config,
    pub(crate) registry: klamm_serdes::Client,
    pub(crate) users: Users,
    pub(crate) rates: Rates,
    pub(crate) instances: Instances,
    pub(crate) streams: Budget,
    pub(crate) bodies: Bodies,
    pub(crate) cluster_id: tokio::sync::OnceCell<String>,
    pub(crate) guard: Guard,
    pub(crate) warning_of_object_keys: std::sync::Once,
}
