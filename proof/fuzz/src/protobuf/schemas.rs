//! The first inputs: schemas with every part of the grammar, each as text and as a descriptor.

use base64::prelude::{BASE64_STANDARD, Engine};

use super::{DESCRIPTOR, TEXT, parse};

const PROTO3: &str = r#"syntax = "proto3";
package a.b; // A comment.
option java_package = "a" 'b\x41\101\n';
message M {
  reserved 10, 12 to 14, 100 to max; reserved "old";
  optional string s = 1 [json_name = "t", deprecated = true];
  repeated sint64 r = 0x2 [packed = false];
  map<string, N> m = 3; /* Another. */
  oneof o { bytes b = 4; .a.b.E e = 5; }
  message N { M.N next = 1; }
}
enum E { option allow_alias = true; X = 0; Y = 0; Z = -1; reserved 5 to 6; }
"#;

const PROTO2: &str = r#"syntax = 'proto2';
message M {
  required double d = 1 [default = -1.5e3];
  optional bytes b = 2 [default = "\0\377"];
  optional E e = 3 [default = Y];
  repeated group G = 4 { optional fixed32 f = 5 [default = 017]; }
  extensions 100 to 199, 300;
  enum E { X = 1; Y = 2; }
  extend M { optional bool inner = 101; }
}
extend M { repeated M more = 100; }
"#;

const SERVICES: &str = r#"syntax = "proto3";
import public "google/protobuf/empty.proto";
import weak "google/type/date.proto";
message M { google.type.Date day = 1; }
service S {
  option deprecated = true;
  rpc A (M) returns (google.protobuf.Empty);
  rpc B (stream M) returns (stream M) { option idempotency_level = IDEMPOTENT; };
}
"#;

const CONFLUENT: &str = r#"syntax = "proto3";
import "confluent/meta.proto";
message M {
  option (confluent.message_meta).tags = "PII";
  bytes d = 1 [(confluent.field_meta) = {doc: "d", tags: ["a", "b"], params [{key: "scale" value: "2"}]}];
}
"#;

const CUSTOM_OPTIONS: &str = r#"syntax = "proto3";
import "other.proto";
option (o.one).a = 1; option (o.one).b.c = 2.50; option (o.one) = {a: 3, a: [4]; [o.x] {}};
option (o.many) = 0x1F; option (o.many) = -inf; option (o.one).(o.x).y = [];
message M { o.T t = 1; }
"#;

const OTHER: &str = r#"package o;
message T { optional T t = 1; }
extend T { optional T one = 2; repeated float many = 3; }
"#;

pub(crate) fn first_inputs() -> Vec<(String, Vec<u8>)> {
    let with_import = format!("{CUSTOM_OPTIONS}\0{OTHER}");
    let mut inputs = vec![(
        "options".to_owned(),
        [&[TEXT], with_import.as_bytes()].concat(),
    )];

    let schemas = [
        ("proto3", PROTO3),
        ("proto2", PROTO2),
        ("services", SERVICES),
        ("confluent", CONFLUENT),
    ];
    for (name, text) in schemas {
        let schema = parse(text, &[]).expect("a schema");
        let serialized = schema.formatted("serialized").expect("a descriptor");
        let descriptor = BASE64_STANDARD.decode(serialized).expect("base64");

        inputs.push((name.to_owned(), [&[TEXT], text.as_bytes()].concat()));
        inputs.push((
            format!("{name}-descriptor"),
            [&[DESCRIPTOR][..], &descriptor].concat(),
        ));
    }
    inputs
}
