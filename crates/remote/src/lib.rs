//! Object stores for tiered storage: S3, Google Cloud Storage and Azure.
