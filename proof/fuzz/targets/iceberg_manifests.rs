//! See `klamm_fuzz::iceberg_manifests`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    klamm_fuzz::iceberg_manifests::run(input);
});
