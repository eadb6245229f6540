//! AlterScramKeys in the form in which a broker forwards it.

use klamm_protocol::extensions::AlterScramKeysRequest;
use klamm_protocol::extensions::alter_scram_keys_request::UpsertedKeys;
use klamm_protocol::extensions::old_spellings::alter_scram_keys;

#[test]
fn only_keys_of_their_mechanisms_size_are_taken_as_keys() {
    let cases = [
        (1, 32, 32, -1),
        (2, 64, 64, -2),
        (1, 31, 33, 0),
        (2, 32, 32, 0),
        (-1, 32, 32, 0),
    ];
    for (mechanism, stored_bytes, server_bytes, spelled) in cases {
        let (stored_key, server_key) = (vec![1; stored_bytes].into(), vec![2; server_bytes].into());
        let credentials = vec![UpsertedKeys {
            mechanism,
            stored_key,
            server_key,
            ..Default::default()
        }];
        let mut old = alter_scram_keys::request(&AlterScramKeysRequest { credentials });
        assert_eq!(old.upsertions[0].mechanism, spelled);
        assert_eq!(alter_scram_keys::read_request(&mut old), spelled != 0);
        assert_eq!(old.upsertions[0].mechanism, -spelled);
    }
}
