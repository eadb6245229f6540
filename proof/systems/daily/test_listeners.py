"""A listener without a host accepts every IP version. It binds all interfaces, so each test has its own network."""

from harness.nodes import Case

START = """
    trap 'kill $(jobs -p); wait' EXIT
    ready() { for _ in {1..600}; do "$@" >/dev/null 2>&1 && return; sleep 0.1; done; "$@"; }
    accepts() { for host in "${@:2}"; do (: <"/dev/tcp/$host/$1") 2>/dev/null && echo "$1 $host"; done; true; }

    klamm start --data data --set "listeners=PLAINTEXT://$HOST:9092,CONTROLLER://127.0.0.1:9093" \
        --set advertised.listeners=PLAINTEXT://127.0.0.1:9092 >node.log 2>&1 &
    ready klamm cluster health
    klamm connect --set "listeners=http://$HOST:8083" >worker.log 2>&1 &
    ready klamm connect list
    accepts 9092 127.0.0.1 ::1
    accepts 8083 127.0.0.1 ::1
"""
ONLY_IPV4 = ["9092 127.0.0.1", "8083 127.0.0.1"]
BOTH_VERSIONS = ["9092 127.0.0.1", "9092 ::1", "8083 127.0.0.1", "8083 ::1"]


class Listeners(Case):
    def isolated(self, host="", before="", after=""):
        (self.folder / "script.sh").write_text(f"ip link set lo up\nHOST={host}\n{before}\n{START}\n{after}")
        return self.sh("unshare --user --map-root-user --net bash -e script.sh").splitlines()

    def test_an_empty_host_accepts_both_versions_whatever_the_default_of_the_kernel_is(self):
        for is_v6_only in (0, 1):
            accepted = self.isolated(before=f"echo {is_v6_only} >/proc/sys/net/ipv6/bindv6only")
            self.assertEqual(accepted, BOTH_VERSIONS)

    def test_an_empty_host_works_with_ipv6_disabled(self):
        self.assertEqual(self.isolated(before="echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6"), ONLY_IPV4)

    def test_the_ipv4_wildcard_accepts_only_ipv4(self):
        self.assertEqual(self.isolated(host="0.0.0.0"), ONLY_IPV4)

    def test_an_ipv4_client_keeps_its_ipv4_address(self):
        *_, members = self.isolated(
            after="""
            klamm topic create orders >/dev/null
            klamm consume orders --group billing >/dev/null 2>&1 &
            has_member() { klamm group describe billing --json | grep 127.0.0.1; }
            ready has_member
            klamm group describe billing --json | tr -d '\\n'
            """
        )
        self.assertIn('"/127.0.0.1"', members)
        self.assertIn("0.0.0.0:9092", (self.folder / "node.log").read_text())
