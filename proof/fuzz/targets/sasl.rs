//! See `klamm_fuzz::sasl`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    klamm_fuzz::sasl::run(input);
});
