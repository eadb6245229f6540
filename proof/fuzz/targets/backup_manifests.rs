//! See `klamm_fuzz::backup_manifests`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    klamm_fuzz::backup_manifests::run(input);
});
