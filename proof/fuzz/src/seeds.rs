//! Golden data as the targets' first inputs: exchanges for `requests` and
//! `responses`, batches for `record_batches`, their bodies for `compression`, what a node's logs hold for
//! `stored_records` and `metadata_log`, its folders for `log_folder`, its small files for `log_files`,
//! chains of certificates for `der`. `tokens`, `sasl`, `protobuf` and `binlog` generate theirs. The folder `seeds`
//! has those of the other targets, and more for `binlog`.

use std::error::Error;
use std::fs;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use klamm_config::setting::Scope;
use klamm_layout::names::FileKind;
use klamm_protocol::ApiKey;
use klamm_records::{BatchHeader, DecompressLimits, RecordIter};

use crate::{binlog, protobuf, sasl, tokens};

/// Writes them, each target's into a folder of its name.
///
/// # Errors
/// When golden data are missing or a file cannot be written.
pub fn write(corpus: &Path) -> Result<(), Box<dyn Error>> {
    exchanges(corpus)?;
    extensions(corpus)?;
    batches(corpus)?;
    stored_records(corpus)?;
    folders(corpus)?;
    metadata_logs(corpus)?;
    certificates(corpus)?;
    recorded(corpus)?;
    generated(corpus)?;
    settings(corpus)
}

/// Writes the inputs that targets make themselves.
fn generated(corpus: &Path) -> Result<(), Box<dyn Error>> {
    let targets = [
        ("binlog", binlog::first_inputs()),
        ("protobuf", protobuf::first_inputs()),
        ("sasl", sasl::first_inputs()),
        ("tokens", tokens::first_inputs()),
    ];
    for (target, inputs) in targets {
        let folder = corpus.join(target);
        fs::create_dir_all(&folder)?;
        for (name, input) in inputs {
            fs::write(folder.join(name), input)?;
        }
    }
    Ok(())
}

/// Writes a frame for each of Klamm's own APIs, which have no golden data. It serves as a request and as a response:
/// the key and the version, zeros for the rest of either header, and then the byte of an empty text or list.
fn extensions(corpus: &Path) -> Result<(), Box<dyn Error>> {
    for &key in ApiKey::EXTENSIONS {
        let frame = [&(key as i16).to_be_bytes()[..], &[0; 9], &[1; 64]].concat();
        for target in ["requests", "responses"] {
            fs::write(corpus.join(target).join(key.to_string()), &frame)?;
        }
    }
    Ok(())
}

/// Copies the files of the folder `seeds`.
fn recorded(corpus: &Path) -> Result<(), Box<dyn Error>> {
    for target in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds"))? {
        let target = target?;
        let folder = corpus.join(target.file_name());
        fs::create_dir_all(&folder)?;
        for seed in fs::read_dir(target.path())? {
            let seed = seed?;
            fs::copy(seed.path(), folder.join(seed.file_name()))?;
        }
    }
    Ok(())
}

/// Writes each chain that the tests of TLS compare with Java, and an ordinary chain with each revocation list.
fn certificates(corpus: &Path) -> Result<(), Box<dyn Error>> {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates/net/tests/tls/java");
    let folder = corpus.join("der");
    fs::create_dir_all(&folder)?;
    let ordinary = der_of(&golden.join("chains/ordinary.pem"))?;
    for (kind, before) in [("chains", &[][..]), ("lists", &ordinary[..])] {
        for entry in fs::read_dir(golden.join(kind))? {
            let entry = entry?;
            if entry
                .path()
                .extension()
                .is_some_and(|extension| extension == "pem")
            {
                let name = format!("{kind}-{}", entry.file_name().display());
                fs::write(
                    folder.join(name),
                    [before, &der_of(&entry.path())?].concat(),
                )?;
            }
        }
    }
    Ok(())
}

/// Returns the certificates and revocation lists of a PEM file one after the other, without its keys.
fn der_of(pem: &Path) -> Result<Vec<u8>, Box<dyn Error>> {
    let mut der = Vec::new();
    for block in fs::read_to_string(pem)?.split("-----BEGIN ") {
        if block.starts_with("CERTIFICATE") || block.starts_with("X509 CRL") {
            let text: String = block
                .lines()
                .skip(1)
                .take_while(|line| !line.starts_with("-----"))
                .collect();
            der.extend(BASE64_STANDARD.decode(text)?);
        }
    }
    Ok(der)
}

fn exchanges(corpus: &Path) -> Result<(), Box<dyn Error>> {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates/protocol/golden/rpc");
    for entry in fs::read_dir(golden)? {
        let path = entry?.path();
        let stem = path
            .file_stem()
            .and_then(|s| s.to_str())
            .ok_or("a file without a name")?;
        let key: i16 = stem[..2].parse()?;
        for line in fs::read_to_string(&path)?
            .lines()
            .filter(|line| !line.is_empty())
        {
            let words: Vec<&str> = line.split(' ').collect();
            let [_, version, kind, hex] = words[..] else {
                return Err(format!("{stem}: {line}").into());
            };
            let mut input = Vec::new();
            if kind == "response" {
                input.extend(key.to_be_bytes());
                input.extend(version.parse::<i16>()?.to_be_bytes());
            }
            input.extend(unhex(hex)?);
            let folder = corpus.join(format!("{kind}s"));
            fs::create_dir_all(&folder)?;
            fs::write(folder.join(format!("{stem}-{version}")), input)?;
        }
    }
    Ok(())
}

fn batches(corpus: &Path) -> Result<(), Box<dyn Error>> {
    let golden =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates/protocol/golden/batches.txt");
    let (folder, bodies) = (corpus.join("record_batches"), corpus.join("compression"));
    fs::create_dir_all(&folder)?;
    fs::create_dir_all(&bodies)?;
    for line in fs::read_to_string(golden)?.lines() {
        let Some((name, hex)) = line.split_once(' ') else {
            continue;
        };
        let mut batch = unhex(hex)?;
        // Base offset 0, as producers send it; repaired, recompressed with the first codec.
        batch[..8].fill(0);
        if let Ok(header) = BatchHeader::parse(&batch) {
            let body = [
                &[header.attributes.compression_id()],
                &batch[BatchHeader::SIZE..],
            ]
            .concat();
            fs::write(bodies.join(name), body)?;
        }
        batch.insert(0, 0b0011);
        fs::write(folder.join(name), batch)?;
    }
    Ok(())
}

/// The logs in the order by which the target's first byte chooses.
const LOGS: [&str; 5] = [
    "__cluster_metadata-0/00000000000000000000.log",
    "__remote_log_metadata-0/00000000000000000000.log",
    "__consumer_offsets-1/00000000000000000000.log",
    "__transaction_state-0/00000000000000000000.log",
    "__share_group_state-0/00000000000000000000.log",
];
const CONTROL: u8 = 5;

fn stored_records(corpus: &Path) -> Result<(), Box<dyn Error>> {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates/protocol/golden/files");
    let folder = corpus.join("stored_records");
    fs::create_dir_all(&folder)?;
    for (log, file) in (0_u8..).zip(LOGS) {
        let bytes = fs::read(golden.join(file))?;
        for batch in klamm_records::batches(&bytes) {
            let batch = batch?;
            let body = batch.decompress(DecompressLimits::default())?;
            let log = if batch.header().attributes.is_control() {
                CONTROL
            } else {
                log
            };
            for record in RecordIter::new(batch.header(), &body) {
                let record = record?;
                let (key, value) = (
                    record.key.unwrap_or_default(),
                    record.value.unwrap_or_default(),
                );
                let input = [&[log, u8::try_from(key.len())?], key, value].concat();
                fs::write(folder.join(format!("{log}-{}", record.offset)), input)?;
            }
        }
    }
    Ok(())
}

/// Longer inputs than the targets are run with.
const FOLDER_BYTES_MAX: usize = 60_000;
/// `log_files` names kinds of files by these numbers.
const LOG_FILES: [(&str, u8); 8] = [
    (".index", 0),
    (".timeindex", 1),
    (".txnindex", 2),
    (".snapshot", 3),
    ("checkpoint", 4),
    ("meta.properties", 5),
    ("partition.metadata", 6),
    (".kafka_cleanshutdown", 7),
];

/// Every folder as one input, and every small file as one of its own.
fn folders(corpus: &Path) -> Result<(), Box<dyn Error>> {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates/protocol/golden/files");
    let (folders, files) = (corpus.join("log_folder"), corpus.join("log_files"));
    fs::create_dir_all(&folders)?;
    fs::create_dir_all(&files)?;
    let cut = b"\x09t-0 AAAAAAAAAAAAAAAAAAAABw damage:3 4 9 0 70,140,210,280";
    fs::write(files.join("cut-description"), cut)?;
    for entry in fs::read_dir(golden)? {
        let entry = entry?;
        if !entry.file_type()?.is_dir() {
            continue;
        }
        let folder = entry
            .file_name()
            .into_string()
            .map_err(|name| format!("{name:?} is no text"))?;
        // Unclean, CRCs repaired.
        let mut input = vec![0b010];
        for file in fs::read_dir(entry.path())? {
            let file = file?;
            let name = file
                .file_name()
                .into_string()
                .map_err(|name| format!("{name:?} is no text"))?;
            if !file.file_type()?.is_file() {
                continue;
            }
            let content = fs::read(file.path())?;
            push_file(&mut input, &name, &content);
            if let Some((_, kind)) = LOG_FILES.iter().find(|(end, _)| name.ends_with(end)) {
                fs::write(
                    files.join(format!("{folder}-{name}")),
                    [&[*kind], &content[..]].concat(),
                )?;
            }
        }
        if input.len() <= FOLDER_BYTES_MAX {
            fs::write(folders.join(folder), input)?;
        }
    }
    Ok(())
}

/// A file as `log_folder` reads it; others than a log's own are left out.
fn push_file(input: &mut Vec<u8>, name: &str, content: &[u8]) {
    let (kind, offset) = match klamm_layout::names::parse_file_name(name) {
        Some((offset, kind, "")) => (
            FileKind::ALL
                .iter()
                .position(|other| *other == kind)
                .unwrap_or(0),
            offset,
        ),
        _ if name == klamm_layout::epochs::LEADER_EPOCH_CHECKPOINT => (FileKind::ALL.len(), 0),
        _ => return,
    };
    let (Ok(offset), Ok(length)) = (u8::try_from(offset), u16::try_from(content.len())) else {
        return;
    };
    input.extend([kind as u8, offset]);
    input.extend(length.to_be_bytes());
    input.extend(content);
}

/// CRCs repaired; snapshots have bit 0.
const METADATA: [(&str, u8); 6] = [
    ("__cluster_metadata-0/00000000000000000000.log", 0b10),
    ("static-quorum/00000000000000000000.log", 0b10),
    ("static-quorum-3.3/00000000000000000000.log", 0b10),
    (
        "__cluster_metadata-0/00000000000000000289-0000000001.checkpoint",
        0b11,
    ),
    (
        "__cluster_metadata-0/00000000000000000564-0000000001.checkpoint",
        0b11,
    ),
    (
        "static-quorum-3.3/00000000000000000000-0000000000.checkpoint",
        0b11,
    ),
];

fn metadata_logs(corpus: &Path) -> Result<(), Box<dyn Error>> {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates/protocol/golden/files");
    let folder = corpus.join("metadata_log");
    fs::create_dir_all(&folder)?;
    for (file, choices) in METADATA {
        let bytes = fs::read(golden.join(file))?;
        let bytes = &bytes[..bytes.len().min(FOLDER_BYTES_MAX)];
        fs::write(
            folder.join(file.replace('/', "-")),
            [&[choices], bytes].concat(),
        )?;
    }
    Ok(())
}

/// A node of a cluster, and one line for every setting there is, with its default.
fn settings(corpus: &Path) -> Result<(), Box<dyn Error>> {
    let folder = corpus.join("settings");
    fs::create_dir_all(&folder)?;
    fs::write(folder.join("node"), NODE)?;
    for setting in klamm_config::table::all(Scope::Broker) {
        let line = format!(
            "{NODE}{}={}\n",
            setting.name,
            setting.default_text().unwrap_or_default()
        );
        fs::write(folder.join(setting.name), line)?;
    }

    let clauses = [
        r"name=[a-z]{1,9}\.\w*",
        "partitions=1..12",
        "replication-factor=2, 3",
        "deletable=false",
        "local.retention.ms=3600000..-1",
        "min.cleanable.dirty.ratio=0.1..0.5",
        "cleanup.policy=compact,delete",
    ];
    for (index, clause) in clauses.iter().enumerate() {
        let rule = format!("topics=^o\n{clause}\n");
        fs::write(folder.join(format!("rule-{index}")), rule)?;
    }
    Ok(())
}

const NODE: &str = "\
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:9093,2@[::1]:9093
listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://:9093
advertised.listeners=PLAINTEXT://localhost:9092
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
log.dirs=/tmp/a,\\
  /tmp/b
";

fn unhex(hex: &str) -> Result<Vec<u8>, std::num::ParseIntError> {
    (0..hex.len())
        .step_by(2)
        .map(|i| u8::from_str_radix(&hex[i..i + 2], 16))
        .collect()
}
