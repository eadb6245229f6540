//! See `klamm_fuzz::avro`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    klamm_fuzz::avro::run(input);
});
