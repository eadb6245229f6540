//! The enumerations of Kafka's ACLs. Codes that only filters use (ANY, MATCH, UNKNOWN) have no value
//! here, so that no entry can hold them.

macro_rules! words {
    ($(#[$doc:meta])* $name:ident { $($(#[$each:meta])* $variant:ident = $code:literal $text:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(i8)]
        pub enum $name { $($(#[$each])* $variant = $code,)+ }

        impl $name {
            /// Every value, by code.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// Returns the value of a code on the wire; `None` for codes of filters and unknown
            /// ones.
            pub fn from_code(code: i8) -> Option<Self> {
                Self::ALL.iter().copied().find(|value| value.code() == code)
            }

            /// Returns the value's code on the wire.
            pub const fn code(self) -> i8 {
                self as i8
            }

            /// Returns the value's name as Kafka prints it.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $text,)+ }
            }

            /// Returns the value of a name, in any case and with or without underscores.
            pub fn from_name(name: &str) -> Option<Self> {
                let plain = |text: &str| text.replace(['_', '-'], "").to_ascii_uppercase();
                Self::ALL.iter().copied().find(|value| plain(value.name()) == plain(name))
            }
        }
    };
}

words! {
    /// An operation on a resource.
    Operation {
        /// Everything.
        All = 2 "ALL",
        /// Read records, or offsets of a group.
        Read = 3 "READ",
        /// Write records.
        Write = 4 "WRITE",
        /// Create it.
        Create = 5 "CREATE",
        /// Delete it, or its records.
        Delete = 6 "DELETE",
        /// Change it.
        Alter = 7 "ALTER",
        /// See that it exists, and what it is like.
        Describe = 8 "DESCRIBE",
        /// The operations that only brokers and controllers do.
        ClusterAction = 9 "CLUSTER_ACTION",
        /// See its settings.
        DescribeConfigs = 10 "DESCRIBE_CONFIGS",
        /// Change its settings.
        AlterConfigs = 11 "ALTER_CONFIGS",
        /// Get a producer id without a transactional id.
        IdempotentWrite = 12 "IDEMPOTENT_WRITE",
        /// Create delegation tokens for the user.
        CreateTokens = 13 "CREATE_TOKENS",
        /// See delegation tokens of the user.
        DescribeTokens = 14 "DESCRIBE_TOKENS",
        /// Take part in two-phase commits.
        TwoPhaseCommit = 15 "TWO_PHASE_COMMIT",
    }
}

words! {
    /// The type of a resource.
    ResourceType {
        /// A topic.
        Topic = 2 "TOPIC",
        /// A group of any protocol.
        Group = 3 "GROUP",
        /// The cluster.
        Cluster = 4 "CLUSTER",
        /// A transactional id.
        TransactionalId = 5 "TRANSACTIONAL_ID",
        /// A delegation token.
        DelegationToken = 6 "DELEGATION_TOKEN",
        /// A user, whose tokens are created or described.
        User = 7 "USER",
    }
}

words! {
    /// How an entry's name is compared with a resource's.
    PatternType {
        /// Equal, or `*` for all.
        Literal = 3 "LITERAL",
        /// The resource's name begins with it.
        Prefixed = 4 "PREFIXED",
    }
}

words! {
    /// The effect of a matching entry.
    Permission {
        /// It refuses, whatever other entries say.
        Deny = 2 "DENY",
        /// It allows, unless another entry refuses.
        Allow = 3 "ALLOW",
    }
}

impl Operation {
    /// Returns whether an ALLOW entry for this operation also allows `wanted`.
    pub fn implies(self, wanted: Self) -> bool {
        match wanted {
            Self::Describe => {
                matches!(
                    self,
                    Self::Describe | Self::Read | Self::Write | Self::Delete | Self::Alter
                )
            }
            Self::DescribeConfigs => matches!(self, Self::DescribeConfigs | Self::AlterConfigs),
            _ => self == wanted,
        }
    }
}

impl ResourceType {
    /// Returns the operations that make sense for a resource of this type, as Kafka lists them in
    /// "authorized operations".
    pub fn operations(self) -> &'static [Operation] {
        use Operation::{
            Alter, AlterConfigs, ClusterAction, Create, CreateTokens, Delete, Describe,
            DescribeConfigs, DescribeTokens, IdempotentWrite, Read, TwoPhaseCommit, Write,
        };
        match self {
            Self::Topic => &[
                Read,
                Write,
                Create,
                Describe,
                Delete,
                Alter,
                DescribeConfigs,
                AlterConfigs,
            ],
            Self::Group => &[Read, Describe, Delete, DescribeConfigs, AlterConfigs],
            Self::Cluster => &[
                Create,
                ClusterAction,
                DescribeConfigs,
                AlterConfigs,
                IdempotentWrite,
                Alter,
                Describe,
            ],
            Self::TransactionalId => &[Describe, Write, TwoPhaseCommit],
            Self::DelegationToken => &[Describe],
            Self::User => &[CreateTokens, DescribeTokens],
        }
    }
}
