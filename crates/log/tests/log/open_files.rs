//! Which files stay open.

use klamm_log::OpenFiles;
use klamm_log::disk::RealDisk;
use klamm_log::disk::simulated::Crash;

use super::*;

/// Returns a log of 30 records in 15 segments.
fn filled(disk: Arc<dyn Disk>, files: &Arc<OpenFiles>, dir: &Path) -> Log {
    let opening = LogOpening {
        dir: dir.to_owned(),
        ..with(small())
    };
    let (log, _) = Log::open(disk, Arc::clone(files), opening).unwrap();
    for n in 0..30 {
        append(&log, batch(n, &["0123456789"])).unwrap();
    }
    log
}

/// The first call only forgets which files were used.
fn close_all_unused(files: &OpenFiles) {
    files.close_unused();
    files.close_unused();
}

#[test]
fn no_more_files_stay_open_than_the_limit() {
    let (temporary, files) = (tempfile::tempdir().unwrap(), OpenFiles::new(8));
    let log = filled(Arc::new(RealDisk), &files, temporary.path());
    assert_eq!(values(&log, 0).len(), 30);
    assert!(files.count() <= 8, "{} files are open", files.count());
}

#[test]
fn unused_segments_are_closed_and_opened_again_for_a_reader() {
    let files = OpenFiles::new(1000);
    let log = filled(Arc::new(simulated(1)), &files, Path::new(DIR));
    log.flush(30).unwrap();
    assert!(files.count() >= 15);
    close_all_unused(&files);
    assert_eq!(files.count(), 0);
    assert_eq!(values(&log, 0).len(), 30);
}

#[test]
fn a_segment_stays_open_while_it_is_read() {
    let (disk, files) = (simulated(1), OpenFiles::new(1000));
    let log = filled(Arc::new(disk.clone()), &files, Path::new(DIR));
    log.flush(30).unwrap();
    disk.inject(Fault::always(Operation::Open, "", io::ErrorKind::Other));
    for _ in 0..3 {
        assert!(
            log.read(10, 30, usize::MAX, true, None)
                .unwrap()
                .data
                .is_some()
        );
        files.close_unused();
    }
    assert!(
        (1..=2).contains(&files.count()),
        "{} files are open",
        files.count()
    );
}

#[test]
fn a_file_stays_open_until_its_writes_are_synced() {
    let (disk, files) = (simulated(1), OpenFiles::new(1000));
    crate::support::sync_folders(&disk);
    let log = filled(Arc::new(disk.clone()), &files, Path::new(DIR));
    log.flush(30).unwrap();
    close_all_unused(&files);
    append(&log, batch(30, &["after the files were closed"])).unwrap();
    close_all_unused(&files);
    assert!(files.count() >= 1);
    log.flush(31).unwrap();
    close_all_unused(&files);
    assert_eq!(files.count(), 0);

    disk.restart(Crash::Power);
    let (log, _) = open_simulated(
        &disk,
        LogOpening {
            was_clean: false,
            ..with(small())
        },
    );
    assert_eq!(
        values(&log, 30),
        [(30, "after the files were closed".to_owned())]
    );
}
