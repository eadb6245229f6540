//! See `klamm_fuzz::filters`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    klamm_fuzz::filters::run(input);
});
