"""Names the test that runs each block of commands in the how-to guides "Start" and "Run in production".

As a program it fails if a block has no test. The tests of this folder get their blocks from the fixture `blocks`.
proof/systems/tutorials runs all blocks of the tutorials and the concept pages.
"""

import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
SECTIONS = ["Start", "Run in production"]

ACCESS = "crates/klamm/tests/broker/access.rs::"
CLUSTER = "crates/klamm/tests/broker/manual.rs::"
COPIES = "crates/klamm/tests/bad_input/copies/commands.rs::"
TRASH = "crates/klamm/tests/bad_input/trash/commands.rs::"
GUIDES = "proof/systems/short/test_guides.py::"
OPERATING = "proof/systems/operating/"
CHART, PACKAGES, PAGES = (f"proof/systems/deploy/test_{name}.py::" for name in ["chart", "packages", "pages"])
RIGHTS = ACCESS + "the_examples_for_acls_and_quotas_take_effect"
SETUP = "proof/systems/deploy/test_setup.py::test_the_manuals_cluster_is_set_up_grown_repaired_and_gets_a_new_ca"
TIERS = PAGES + "test_a_tiered_topic_is_verified"

# One entry for each block, in the page's order. `None` marks a block that only compiles Klamm, and that no test runs.
TESTS = {
    "guides/secure/acls.md": [RIGHTS] * 2,
    "guides/operate/backup.md": [PAGES + "test_a_backup_is_restored"] * 2,
    "guides/operate/balancing.md": [PAGES + "test_a_cluster_is_evened_out"],
    "reference/commands.md": ["proof/systems/daily/test_profiles.py::test_the_commands_of_the_page_run"],
    "guides/console/console.md": [PAGES + "test_each_console_shows_its_cluster"],
    "guides/install/containers.md": ["proof/systems/deploy/test_image.py::test_the_manuals_image_runs_its_compose_file", None],
    "guides/connect/database-verify.md": ["proof/systems/short/test_verify.py::test_a_changed_value_is_named_and_repaired"] * 2,
    "guides/operate/dedicated-controllers.md": ["proof/systems/short/test_controllers.py::test_the_commands_of_the_page_run"] * 5,
    "guides/operate/definitions.md": [OPERATING + "test_commands.py::test_a_file_rebuilds_a_cluster"],
    "guides/operate/disasters.md": [
        COPIES + "a_loss_is_named_until_it_is_accepted",
        COPIES + "a_scrub_finds_damage_and_has_it_repaired",
        COPIES + "a_loss_is_named_until_it_is_accepted",
        COPIES + "an_election_names_the_broker_that_it_waits_for_and_a_person_ends_it",
        TRASH + "a_deleted_topic_comes_back_after_a_restart_with_its_settings_and_offsets",
        TRASH + "a_deleted_topic_comes_back_after_a_restart_with_its_settings_and_offsets",
        TRASH + "a_stray_stays_until_a_person_removes_it",
        "crates/klamm/tests/bad_input/lost_quorum.rs::a_new_controller_gets_the_metadata_from_a_broker",
    ],
    "guides/connect/database-copy.md": ["proof/systems/copies/test_copy.py::test_the_commands_of_the_page_run"] * 3,
    "guides/monitor/consumer-lag.md": [GUIDES + "test_consumer_lag_is_found_and_skipped"] * 5,
    "guides/monitor/log-levels.md": [GUIDES + "test_the_log_level_is_set_at_startup_and_changed"] * 6,
    "guides/monitor/node-problems.md": [GUIDES + "test_events_explain_a_fenced_broker_and_a_controller_election"] * 2,
    "guides/monitor/log-dump.md": [GUIDES + "test_a_segment_is_dumped_and_its_truncated_batch_is_found"] * 2,
    "guides/monitor/canary.md": [GUIDES + "test_the_canary_reports_whether_each_partition_is_available"] * 2,
    "guides/develop/large-records.md": [GUIDES + "test_a_large_record_is_replicated_and_read"] * 3,
    "guides/develop/faults.md": [GUIDES + "test_a_producer_outlasts_an_injected_error"] * 3,
    "guides/console/filters.md": [PAGES + "test_filters_select_records"],
    "guides/install/from-kafka.md": [OPERATING + "test_migrate.py::test_from_kraft_with_all_definitions"] * 6,
    "guides/install/install.md": [
        None,
        PACKAGES + "test_the_manuals_archive_is_unpacked",
        None,
        PACKAGES + "test_the_manuals_service_greets",
        PACKAGES + "test_the_manuals_node_of_a_cluster_is_formatted",
    ],
    "guides/install/strimzi.md": [
        "proof/systems/deploy/test_strimzi.py::test_the_manuals_user_writes_to_its_topic",
        "proof/systems/deploy/test_strimzi.py::test_a_volume_of_another_cluster_is_refused_and_the_advice_works",
    ],
    "guides/install/kubernetes.md": [
        CHART + "test_the_manuals_cluster_is_pulled_from_a_registry",
        *[CHART + "test_the_manuals_secure_cluster_is_installed_and_deleted"] * 2,
    ],
    "guides/console/masks.md": [PAGES + "test_a_console_masks_fields"],
    "reference/metrics.md": [CLUSTER + "a_tiered_topic_is_made_and_clients_are_asked_for_metrics"],
    "guides/monitor/on-call.md": [OPERATING + "test_commands.py::test_each_fault_is_found_and_its_command_mends_it"],
    "guides/monitor/opentelemetry.md": [PAGES + "test_a_node_exports_metrics_and_traces"],
    "guides/operate/operations.md": [CLUSTER + "a_cluster_is_started_restarted_grown_mended_and_shrunk"] * 10,
    "guides/operate/production.md": [SETUP] * 9,
    "guides/secure/quotas.md": [RIGHTS],
    "guides/secure/sasl.md": [PAGES + "test_a_jaas_file_has_the_users", None],
    "guides/develop/queues.md": ["proof/systems/queues/test_queue.py::test_the_commands_print_what_the_page_shows"],
    "guides/develop/scheduling.md": ["proof/systems/queues/test_manual.py::test_the_commands_print_what_the_page_shows"] * 2,
    "guides/secure/securing-a-running-cluster.md": [RIGHTS] * 2,
    "guides/secure/security.md": [ACCESS + "a_secure_cluster_in_five_minutes"] * 8,
    "guides/monitor/sick-nodes.md": [PAGES + "test_events_tell_of_a_rebalance"],
    "guides/operate/tiered-storage.md": [TIERS] * 2,
    "guides/operate/topic-rules.md": ["proof/systems/platform_team/test_rules.py::test_the_commands_of_the_page_run"],
    "guides/operate/zones.md": ["proof/systems/zones/test_bill.py::test_the_manuals_commands_lower_the_bill"] * 2,
    "guides/secure/tls.md": [
        PAGES + "test_a_certificate_is_served_and_replaced",
        PAGES + "test_certificates_are_judged",
        PAGES + "test_a_certificate_is_served_and_replaced",
    ],
    "guides/operate/upgrades.md": ["proof/systems/deploy/test_upgrade.py::test_the_manuals_packages_are_upgraded_and_rolled_back"] * 3,
}


def blocks(page, languages="sh|bash|shell|console"):
    text = (ROOT / "docs" / page).read_text()
    return re.findall(rf"^ *```(?:{languages})\n(.*?)^ *```$", text, re.DOTALL | re.MULTILINE)


def blocks_of(test):
    given = (pair for page, tests in TESTS.items() for pair in zip(tests, blocks(page), strict=True))
    return [block for name, block in given if name == test]


def pages():
    """Returns the pages that docs/README.md lists under the headings of SECTIONS."""
    _, *parts = re.split(r"^#+ (.*)\n", (ROOT / "docs/README.md").read_text(), flags=re.MULTILINE)
    sections = dict(zip(parts[::2], parts[1::2], strict=True))
    return {page for name in SECTIONS for page in re.findall(r"\]\(([\w/-]+\.md)(?:#[\w-]+)?\)", sections[name])}


def faults():
    for page in sorted(pages() | TESTS.keys()):
        found, tests = blocks(page), TESTS.get(page, [])
        if len(found) != len(tests):
            yield f"docs/{page} has {len(found)} blocks of commands, and tests are named for {len(tests)}"
            continue
        for block, test in zip(found, tests, strict=True):
            if test is None and not re.search(r"\bcargo (build|install)|deploy/release\.py", block):
                yield f"no test runs this block of docs/{page}, and it compiles nothing:\n{block}"
            elif test and not reads(test, page):
                yield f"there is no test {test} that reads docs/{page}"


def reads(test, page):
    file, name = test.split("::")
    source = (ROOT / file).read_text()
    if file.startswith("proof/systems/deploy/"):
        return re.search(rf"\bdef {name}\([^)]*\bblocks\b", source)
    return re.search(rf"\b(def|fn) {name}\(", source) and f'"{page}"' in source


if __name__ == "__main__" and (said := list(dict.fromkeys(faults()))):
    sys.exit("\n".join([*said, "Run each block in a test, and name that test in proof/systems/deploy/manual.py."]))
