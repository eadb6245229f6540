//! Share sessions: epochs, limits, and what an answer names.

use klamm_protocol::{ErrorCode, Uuid};
use klamm_replica::share::{SessionPartition, ShareSessionKey, ShareSessions};

fn key(member_id: &str) -> ShareSessionKey {
    ShareSessionKey {
        group_id: "g".into(),
        member_id: member_id.into(),
    }
}

fn at(partition: i32) -> SessionPartition {
    SessionPartition {
        topic_id: Uuid([1; 16]),
        partition,
    }
}

#[test]
fn a_request_out_of_step_is_refused() {
    let mut sessions = ShareSessions::new(10);
    let mut fetch = |epoch, has_acks| sessions.fetch(&key("a"), epoch, &[at(0)], &[], has_acks, 1);
    assert_eq!(fetch(1, false), Err(ErrorCode::SHARE_SESSION_NOT_FOUND));
    assert_eq!(fetch(-1, false), Err(ErrorCode::SHARE_SESSION_NOT_FOUND));
    assert_eq!(fetch(0, true), Err(ErrorCode::INVALID_REQUEST));
    assert_eq!(fetch(0, false), Ok(vec![at(0)]));
    assert_eq!(fetch(5, false), Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH));
    assert_eq!(fetch(1, true), Ok(vec![at(0)]));
    assert_eq!(fetch(-1, false), Ok(vec![]));
    assert_eq!(
        sessions.acknowledge(&key("a"), 0),
        Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH)
    );
    assert_eq!(
        sessions.acknowledge(&key("a"), 1),
        Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH)
    );
    assert_eq!(sessions.acknowledge(&key("a"), 2), Ok(()));
    assert_eq!(sessions.acknowledge(&key("a"), -1), Ok(()));
    assert_eq!(
        sessions.acknowledge(&key("b"), 3),
        Err(ErrorCode::SHARE_SESSION_NOT_FOUND)
    );
}

#[test]
fn an_answer_names_what_is_new_and_what_was_served_comes_last() {
    let mut sessions = ShareSessions::new(10);
    let a = key("a");
    sessions
        .fetch(&a, 0, &[at(0), at(1)], &[], false, 1)
        .unwrap();
    assert!(
        sessions.answered(&a, 0, at(0), false, false),
        "the first answer names all"
    );
    assert!(sessions.answered(&a, 0, at(1), false, true));
    assert_eq!(
        sessions.fetch(&a, 1, &[at(2)], &[], false, 1),
        Ok(vec![at(0), at(1), at(2)])
    );
    let answered = [(0, true), (1, false), (2, false)]
        .map(|(index, has_records)| sessions.answered(&a, 1, at(index), has_records, false));
    assert_eq!(
        answered,
        [true, true, true],
        "records, the end of an error, a new partition"
    );
    sessions.rotate(&a, &[at(0)]);
    assert_eq!(
        sessions.fetch(&a, 2, &[], &[at(1)], false, 1),
        Ok(vec![at(2), at(0)])
    );
    assert!(!sessions.answered(&a, 2, at(2), false, false));
}

#[test]
fn sessions_end_with_their_connection_and_are_limited() {
    let mut sessions = ShareSessions::new(2);
    sessions
        .fetch(&key("a"), 0, &[at(0)], &[], false, 1)
        .unwrap();
    sessions
        .fetch(&key("b"), 0, &[at(1)], &[], false, 2)
        .unwrap();
    let third = sessions.fetch(&key("c"), 0, &[], &[], false, 3);
    assert_eq!(third, Err(ErrorCode::SHARE_SESSION_LIMIT_REACHED));
    assert_eq!(sessions.disconnected(1), [(key("a"), vec![at(0)])]);
    assert!(sessions.has_group("g") && !sessions.has_group("h"));
    assert_eq!(sessions.close(&key("b")), Some(vec![at(1)]));
    assert_eq!(sessions.close(&key("b")), None);
    assert!(sessions.is_empty());
}

#[test]
fn partitions_that_all_have_records_take_turns_at_the_front() {
    let mut sessions = ShareSessions::new(1);
    let all = [at(0), at(1), at(2)];
    let firsts = [0, 1, 2, 3].map(|epoch| {
        let order = sessions
            .fetch(&key("a"), epoch, &all, &[], false, 1)
            .unwrap();
        sessions.rotate(&key("a"), &order);
        order[0].partition
    });
    assert_eq!(firsts, [0, 1, 2, 0]);
}

#[test]
fn a_final_request_does_not_close_the_next_session_of_its_member() {
    let mut sessions = ShareSessions::new(1);
    let a = key("a");
    sessions.fetch(&a, 0, &[], &[], false, 1).unwrap();
    sessions.acknowledge(&a, -1).unwrap();
    assert!(sessions.is_closing(&a));

    sessions.fetch(&a, 0, &[], &[], false, 2).unwrap();
    assert!(!sessions.is_closing(&a));
    sessions.fetch(&a, -1, &[], &[], false, 2).unwrap();
    assert!(sessions.is_closing(&a));
}
