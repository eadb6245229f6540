//! See `klamm_fuzz::der`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    klamm_fuzz::der::run(input);
});
