//! See `klamm_fuzz::ddl`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    klamm_fuzz::ddl::run(input);
});
