//! The rights of the REST API's callers, with `klamm.authorization=acls`.
//!
//! A caller logs in to the cluster with her own password or token, and the cluster's ACLs decide. They have no type
//! for connectors, so the rights on one are those on the topic resource `/connectors/NAME`, as with the registry's
//! subjects. Writing a connector's settings also takes every right that they [demand](demands). A grant
//! on all topics gives only a limited [`Sight`].

mod demands;
mod hidden;
mod sight;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use klamm_callers::{Caller, Callers, NoCaller, PermissionCache};
use klamm_client::{
    Acl, AclFilter, AclOperation, AclResourceType, Admin, AdminError, ErrorCode, PatternType,
    Permission,
};
use klamm_protocol::messages::HeartbeatRequest;
use tokio::sync::OnceCell;

use self::demands::{Demand, Need};
pub(crate) use self::hidden::{Edit, RedactedSettings, has_placeholder, refuse_placeholders};
pub(crate) use self::sight::Sight;
use crate::Error;
use crate::config::Settings;
use crate::herder::{Herder, Refusal};
use crate::limits::{DEMANDS_MAX, NAMED_LACKS_MAX};
use crate::topic_scope::{TOPIC_SCOPE, has_topic_letters};
use crate::validation::Lack;
use crate::worker_settings::{AUTHORIZATION, CALLERS, NAME_CLAIM};

/// No topic has this character. After a prefix it makes a name that only the ACLs for all of that
/// prefix match.
const ANY_ENDING: char = '~';
/// Every broker since Kafka 0.11 has this version.
const HEARTBEAT_VERSION: i16 = 1;

/// The logins of all listeners of a worker.
pub(crate) struct Logins {
    pub(crate) callers: Callers<PermissionCache>,
    /// The worker's own client, which lists ACLs for callers that may not.
    own: Admin,
}

/// The rights of one request's caller.
pub(crate) struct Rights {
    pub(crate) caller: Arc<Caller<PermissionCache>>,
    pub(crate) logins: Arc<Logins>,
    on_cluster: OnceCell<Vec<AclOperation>>,
    denials: OnceCell<Vec<Acl>>,
    /// The ALLOW entries that are certainly the caller's.
    own_grants: OnceCell<Vec<Acl>>,
    /// Whether the caller has DESCRIBE_CONFIGS on all topics.
    reads_all_configs: OnceCell<bool>,
}

/// The operations on some resources.
pub(crate) struct AllowedOperations(HashMap<String, Vec<AclOperation>>);

impl Logins {
    /// `None` if the worker checks no rights.
    pub(crate) fn of(herder: &Herder) -> Result<Option<Arc<Self>>, Error> {
        if !herder.settings.checks_rights {
            return Ok(None);
        }

        let own = herder
            .clients(None)
            .admin_config(&format!("{}-rights", herder.settings.group))?;
        // The callers' clients start from the worker's settings, which `klamm.callers.*` overrides. `Callers` never
        // uses the worker's credentials among them.
        let mut of_callers = own.clone();
        let config = &herder.settings.config;
        for (name, value) in config.with_prefix(CALLERS) {
            let whole = format!("{CALLERS}{name}");
            // This one is no setting of a client. It names the claim of a token that has the user's name.
            if whole != NAME_CLAIM {
                of_callers
                    .set(&name, &value)
                    .map_err(|error| Error::config(format!("{whole}: {error}")))?;
            }
        }

        let port_in_audit_log = "connect";
        let callers = Callers::new(
            of_callers.client,
            &config.get::<String>(NAME_CLAIM)?,
            port_in_audit_log,
        )
        .map_err(|error| {
            Error::config(format!(
                "{AUTHORIZATION}: {}; set {CALLERS}{}",
                error.reason, error.name
            ))
        })?;
        Ok(Some(Arc::new(Self {
            callers,
            own: Admin::new(own),
        })))
    }
}

impl AllowedOperations {
    pub(crate) fn on_topic(&self, operation: AclOperation, name: &str) -> bool {
        self.0
            .get(name)
            .is_some_and(|operations| operations.contains(&operation))
    }

    pub(crate) fn on_connector(&self, operation: AclOperation, name: &str) -> bool {
        self.on_topic(operation, &resource(name))
    }
}

impl Rights {
    pub(crate) fn new(caller: Arc<Caller<PermissionCache>>, logins: Arc<Logins>) -> Self {
        Self {
            caller,
            logins,
            on_cluster: OnceCell::new(),
            denials: OnceCell::new(),
            own_grants: OnceCell::new(),
            reads_all_configs: OnceCell::new(),
        }
    }

    pub(crate) async fn on_topics(&self, names: Vec<String>) -> Result<AllowedOperations, Refusal> {
        Ok(AllowedOperations(self.caller.rights_on(names).await?))
    }

    pub(crate) async fn allows(
        &self,
        operation: AclOperation,
        connector: &str,
    ) -> Result<bool, Refusal> {
        Ok(self
            .on_topics(vec![resource(connector)])
            .await?
            .on_connector(operation, connector))
    }

    pub(crate) async fn require(
        &self,
        operation: AclOperation,
        connector: &str,
    ) -> Result<(), Refusal> {
        if self.allows(operation, connector).await? {
            Ok(())
        } else {
            Err(Refusal::new(403, denied(operation, &resource(connector))))
        }
    }

    pub(crate) async fn require_on_cluster(&self, operation: AclOperation) -> Result<(), Refusal> {
        if self.allows_on_cluster(operation).await? {
            Ok(())
        } else {
            Err(Refusal::new(
                403,
                format!(
                    "User is denied operation {} on the cluster",
                    operation.name()
                ),
            ))
        }
    }

    /// Refuses a caller without ALTER on the cluster, and gives this reason.
    pub(crate) async fn require_administrator(&self, reason: &'static str) -> Result<(), Refusal> {
        let nothing = AllowedOperations(HashMap::new());
        match self
            .objection(Need::Administrator(reason), &nothing)
            .await?
        {
            Some(objection) => Err(Refusal::new(403, objection)),
            None => Ok(()),
        }
    }

    /// Refuses settings that the caller may not give a connector.
    pub(crate) async fn require_for(
        &self,
        herder: &Herder,
        name: &str,
        written: &Settings,
    ) -> Result<(), Refusal> {
        self.require(AclOperation::AlterConfigs, name).await?;
        let lacks = self.lacks(herder, name, written).await?;
        let named = lacks.iter().take(NAMED_LACKS_MAX).map(Lack::to_string);
        if lacks.is_empty() {
            Ok(())
        } else {
            Err(Refusal::new(403, named.collect::<Vec<_>>().join("\n")))
        }
    }

    /// Returns the rights that the caller lacks for these settings. It reads no secret that she may not use.
    pub(crate) async fn lacks(
        &self,
        herder: &Herder,
        name: &str,
        written: &Settings,
    ) -> Result<Vec<Lack>, Refusal> {
        let need = Need::Topic(AclOperation::AlterConfigs, resource(name));
        let mut lacks = self
            .unmet(vec![Demand {
                setting: "name".to_owned(),
                need,
            }])
            .await?;

        // Each `${provider:path:key}` needs a right of its own, and none is resolved until all are allowed.
        let providers: Option<Vec<String>> = herder.settings.config.get("config.providers")?;
        let of_variables = self
            .unmet(demands::of_variables(
                written,
                &providers.unwrap_or_default(),
            ))
            .await?;
        if !of_variables.is_empty() {
            lacks.extend(of_variables);
            return Ok(lacks);
        }

        let settings = herder.settings.resolve(written);
        // A variable's value can change after this check, so it must not give the connector more access than the
        // written settings show.
        if let Some(opened) = herder.settings.opened_by_variable(written, &settings) {
            lacks.push(Lack {
                message: opened.message(),
                setting: opened.setting,
            });
            return Ok(lacks);
        }

        // The validation refuses a class that is not found.
        if let Some(plugin) = settings
            .get("connector.class")
            .and_then(|class| herder.plugins.connector(class.trim()))
        {
            lacks.extend(self.unmet(demands::of_connector(plugin, &settings)).await?);
        }
        Ok(lacks)
    }

    async fn unmet(&self, demands: Vec<Demand>) -> Result<Vec<Lack>, Refusal> {
        if demands.len() > DEMANDS_MAX {
            return Err(Refusal::new(
                400,
                format!("The settings refer to more than {DEMANDS_MAX} topics and secrets"),
            ));
        }

        let names = demands.iter().filter_map(|demand| match &demand.need {
            Need::Topic(_, name) | Need::Plugin { resource: name, .. } => Some(name.clone()),
            Need::Prefix(_, prefix) => Some(format!("{prefix}{ANY_ENDING}")),
            Need::Group(_) | Need::Administrator(_) => None,
        });
        let allowed = self
            .on_topics(Vec::from_iter(names.collect::<BTreeSet<_>>()))
            .await?;

        let mut lacks = Vec::new();
        for Demand { setting, need } in demands {
            if let Some(message) = self.objection(need, &allowed).await? {
                lacks.push(Lack { setting, message });
            }
        }
        Ok(lacks)
    }

    /// Returns why the caller does not meet a need; `None` if it is met.
    /// `allowed` has the caller's operations on the topic resources that the need names.
    async fn objection(
        &self,
        need: Need,
        allowed: &AllowedOperations,
    ) -> Result<Option<String>, Refusal> {
        Ok(match need {
            // CREATE on the cluster covers every topic.
            Need::Topic(AclOperation::Create, _) | Need::Prefix(AclOperation::Create, _)
                if self.allows_on_cluster(AclOperation::Create).await? =>
            {
                None
            }
            Need::Topic(operation, name) => {
                (!allowed.on_topic(operation, &name)).then(|| denied(operation, &name))
            }
            // The prefix as a whole is allowed, but an ACL may still deny a name below it.
            Need::Prefix(operation, prefix)
                if allowed.on_topic(operation, &format!("{prefix}{ANY_ENDING}")) =>
            {
                self.denied_below(operation, &prefix).await?.map(|name| {
                    format!("{}, which '{prefix}*' includes; narrow {TOPIC_SCOPE}", denied(operation, &name))
                })
            }
            // A connector without `klamm.topics` may use every topic, which the empty prefix stands for.
            Need::Prefix(operation, prefix) if prefix.is_empty() => Some(format!(
                "User is denied operation {} on all topics. Specify the connector's topics here, such as \
                 {TOPIC_SCOPE}=shop.*",
                operation.name()
            )),
            Need::Prefix(operation, prefix) => Some(format!(
                "User is denied operation {} on the topics with the prefix '{prefix}'",
                operation.name()
            )),
            Need::Plugin { resource, reason } => {
                (!allowed.on_topic(AclOperation::Alter, &resource)).then(|| {
                    format!("{}, which is needed because {reason}", denied(AclOperation::Alter, &resource))
                })
            }
            Need::Group(id) => (!self.may_join(&id).await?)
                .then(|| format!("User is denied operation READ on the group '{id}'")),
            Need::Administrator(reason) => (!self.allows_on_cluster(AclOperation::Alter).await?).then(|| {
                format!("User is denied operation ALTER on the cluster, which is needed because {reason}")
            }),
        })
    }

    /// Returns a name or prefix below this prefix that an ACL denies the caller. Only the cluster knows which ACLs are
    /// hers, so it is asked about the name of each denial.
    async fn denied_below(
        &self,
        operation: AclOperation,
        prefix: &str,
    ) -> Result<Option<String>, Refusal> {
        let denials = self
            .denials
            .get_or_try_init(|| self.list_denials())
            .await?
            .iter();
        let below = denials.filter(|acl| {
            acl.resource_name.starts_with(prefix) && has_topic_letters(&acl.resource_name)
        });
        let name_of = |acl: &Acl| match acl.pattern_type {
            PatternType::Literal => acl.resource_name.to_string(),
            _ => format!("{}{ANY_ENDING}", acl.resource_name),
        };
        let names: BTreeSet<String> = below.map(name_of).collect();

        let allowed = self.on_topics(names.iter().cloned().collect()).await?;
        Ok(names
            .into_iter()
            .find(|name| !allowed.on_topic(operation, name))
            .map(|name| name.replace(ANY_ENDING, "*")))
    }

    async fn list_denials(&self) -> Result<Vec<Acl>, Refusal> {
        let filter = AclFilter {
            resource_type: Some(AclResourceType::Topic),
            permission: Some(Permission::Deny),
            ..AclFilter::default()
        };
        match self.lister().await?.describe_acls(&filter).await {
            Ok(denials) => Ok(denials),
            Err(AdminError::Refused { refusal, .. })
                if refusal.code == ErrorCode::SECURITY_DISABLED =>
            {
                Ok(Vec::new())
            }
            Err(error) => Err(Refusal::new(
                503,
                format!(
                    "The worker cannot check a prefix in {TOPIC_SCOPE}, because it cannot list the ACLs; its own user \
                     needs DESCRIBE on the cluster: {error}"
                ),
            )),
        }
    }

    /// Returns the client that lists ACLs.
    async fn lister(&self) -> Result<&Admin, Refusal> {
        let may_list = self.allows_on_cluster(AclOperation::Describe).await?;
        Ok(if may_list {
            &self.caller.admin
        } else {
            &self.logins.own
        })
    }

    async fn allows_on_cluster(&self, operation: AclOperation) -> Result<bool, Refusal> {
        let ask = || {
            self.caller
                .ask(self.caller.admin.authorized_cluster_operations())
        };
        Ok(self
            .on_cluster
            .get_or_try_init(ask)
            .await?
            .contains(&operation))
    }

    /// No request tells the rights on a group that does not exist yet. But any broker checks READ first when it
    /// gets a heartbeat, and one of an unknown member changes nothing.
    async fn may_join(&self, group: &str) -> Result<bool, Refusal> {
        // A client might drop these characters, and then join a group that was not checked.
        if group.trim() != group || group.contains(char::is_control) {
            return Ok(false);
        }

        let request = HeartbeatRequest {
            group_id: group.into(),
            generation_id: -1,
            member_id: "klamm-connect-checks-a-right".into(),
            ..HeartbeatRequest::default()
        };
        let beat = async {
            let any_broker = None;
            let connection = self.caller.admin.connection(any_broker).await?;
            let frame = connection
                .send(&request, HEARTBEAT_VERSION)
                .await?
                .response()
                .await?;
            Ok(frame.decode::<HeartbeatRequest<'_>>()?.error_code)
        };

        // A broker gives these answers only after its check of READ has passed. Any other counts as a denial.
        Ok(matches!(
            self.caller.ask(beat).await?,
            ErrorCode::UNKNOWN_MEMBER_ID
                | ErrorCode::GROUP_ID_NOT_FOUND
                | ErrorCode::NOT_COORDINATOR
                | ErrorCode::COORDINATOR_NOT_AVAILABLE
                | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
                | ErrorCode::NONE
        ))
    }
}

impl From<NoCaller> for Refusal {
    fn from(error: NoCaller) -> Self {
        match error {
            NoCaller::Refused => Self::new(
                401,
                "Unauthorized; send a valid password or token of the cluster",
            ),
            NoCaller::Unavailable(_) => Self::new(503, error.to_string()),
        }
    }
}

/// Names the right that a caller with a grant on all topics lacks.
pub(crate) fn by_name(operation: AclOperation, connector: &str) -> String {
    format!(
        "{} on the topic resource '{}', granted by its name or a prefix, not by '*'",
        operation.name(),
        resource(connector)
    )
}

fn resource(connector: &str) -> String {
    format!("/connectors/{connector}")
}

fn denied(operation: AclOperation, name: &str) -> String {
    format!(
        "User is denied operation {} on the topic resource '{name}'",
        operation.name()
    )
}
