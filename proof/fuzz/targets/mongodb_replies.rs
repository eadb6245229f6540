//! See `klamm_fuzz::mongodb_replies`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    klamm_fuzz::mongodb_replies::run(input);
});
