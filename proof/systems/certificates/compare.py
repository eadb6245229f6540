"""Compares the verdicts of `klamm cert check` and `openssl verify` on generated chains. Needs OpenSSL 3.

It fails on a difference that differences.py does not explain. With --earlier it also fails on any verdict
that differs from that of another Klamm, such as the last release.
"""

import argparse
import copy
import re
import subprocess
import sys
import tempfile
from collections import Counter
from functools import cache
from pathlib import Path

from certificates import x509
from certificates.chains import HOST, Chain, draw_chain
from certificates.differences import ONLY_KLAMM_ACCEPTS, ONLY_OPENSSL_ACCEPTS

# 112 bits of security refuse SHA-1 and RSA below 2048 bits. Any certificate in the trust store ends a path.
OPENSSL_RULES = ["-auth_level", "2", "-partial_chain", "-policy_check", "-policy", "anyPolicy"]


@cache
def key(folder: Path, kind: str, place: int) -> x509.Key:
    return x509.Key(kind, folder / f"{kind}-{place}.key")


def write(chain: Chain, keys_folder: Path, folder: Path) -> None:
    certificates = chain.certificates
    keys = [key(keys_folder, certificate.key_kind, at) for at, certificate in enumerate(certificates)]
    issuers = [*range(1, len(certificates)), len(certificates) - 1]
    encoded = [
        x509.pem("CERTIFICATE", certificates[at].encode(keys[at], certificates[issuer], keys[issuer]))
        for at, issuer in enumerate(issuers)
    ]
    (folder / "chain.pem").write_text("".join(encoded[at] for at in [0, *chain.shown]))
    (folder / "trusted.pem").write_text(encoded[chain.trusted])
    if chain.revoked:
        lists = [
            x509.revocation_list(certificates[at + 1], keys[at + 1], [certificates[at].serial] * (at in chain.revoked))
            for at in range(len(certificates) - 1)
        ]
        (folder / "revoked.pem").write_text("".join(x509.pem("X509 CRL", der) for der in lists))


def run(command: list[str], folder: Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)


def refusal_by_klamm(klamm: Path, chain: Chain, folder: Path) -> str | None:
    command = [str(klamm.resolve()), "cert", "check", "chain.pem", "--trust", "trusted.pem"]
    ended = run(command + ["--host", HOST] * chain.is_server + ["--crl", "revoked.pem"] * bool(chain.revoked), folder)
    if ended.returncode == 0 and ended.stdout.startswith("chain.pem: accepted"):
        return None
    if ended.returncode == 1 and ended.stdout.startswith("chain.pem: refused: "):
        return ended.stdout.removeprefix("chain.pem: refused: ").strip()
    if ended.returncode == 1 and "is not signed by the trusted CA of that name" in ended.stderr:
        return ended.stderr.strip()
    sys.exit(f"klamm gave no verdict in {folder}: {ended}")


def refusal_by_openssl(chain: Chain, folder: Path) -> str | None:
    command = ["openssl", "verify", *OPENSSL_RULES, "-trusted", "trusted.pem", "-untrusted", "chain.pem"]
    command += ["-purpose", "sslserver", "-verify_hostname", HOST] if chain.is_server else ["-purpose", "sslclient"]
    command += ["-crl_check_all", "-CRLfile", "revoked.pem"] * bool(chain.revoked)
    ended = run([*command, "chain.pem"], folder)
    if ended.returncode == 0:
        return None
    errors = re.findall(r"error \d+ at (\d+) depth lookup: (.*)", ended.stdout + ended.stderr)
    if not errors:
        sys.exit(f"openssl gave no verdict in {folder}: {ended}")
    return "; ".join(f"{reason} at {depth}" for depth, reason in errors)


def explain(klamm: Path, chain: Chain, is_accepted_by_klamm: bool, scratch: Path) -> str | None:
    """Removes known causes until both accept the chain. Returns the last of them; None if that never happens."""
    folder = scratch / "changed"
    folder.mkdir(exist_ok=True)
    for remove in ONLY_KLAMM_ACCEPTS if is_accepted_by_klamm else ONLY_OPENSSL_ACCEPTS:
        before, chain = chain, copy.deepcopy(chain)
        remove(chain)
        if chain != before:
            write(chain, scratch, folder)
            if refusal_by_klamm(klamm, chain, folder) is None and refusal_by_openssl(chain, folder) is None:
                return f"only {'Klamm' if is_accepted_by_klamm else 'OpenSSL'} accepts: {remove.__doc__}"
    return None


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("klamm", type=Path, help="the binary")
    parser.add_argument("--seeds", default="0..400", help="FIRST..END; each seed is one chain")
    parser.add_argument("--earlier", type=Path, help="another binary, which must say the same")
    parser.add_argument("--keep", type=Path, help="a folder in which the chains stay")
    arguments = parser.parse_args()
    counts: Counter[str] = Counter()
    failures = 0
    with tempfile.TemporaryDirectory() as scratch:
        for seed in range(*map(int, arguments.seeds.split(".."))):
            chain, folder = draw_chain(seed), (arguments.keep or Path(scratch)) / str(seed)
            folder.mkdir(parents=True, exist_ok=True)
            write(chain, Path(scratch), folder)
            ours, theirs = refusal_by_klamm(arguments.klamm, chain, folder), refusal_by_openssl(chain, folder)
            earlier = refusal_by_klamm(arguments.earlier, chain, folder) if arguments.earlier else ours
            outcome: str | None = "both refuse" if ours else "both accept"
            if (ours is None) != (theirs is None):
                outcome = explain(arguments.klamm, chain, ours is None, Path(scratch))
            counts[outcome or "not explained"] += 1
            if outcome is None or (earlier is None) != (ours is None):
                failures += 1
                said = {"Klamm": ours, "OpenSSL": theirs} | ({"earlier": earlier} if arguments.earlier else {})
                verdicts = "".join(f"\n  {judge}: {reason or 'accepted'}" for judge, reason in said.items())
                print(f"seed {seed} ({', '.join(chain.changes)}; place {chain.trusted} is trusted){verdicts}")
    for outcome, count in counts.most_common():
        print(f"{count:6} {outcome}")
    if failures:
        print(f"{failures} failed; repeat one with --seeds N..N+1 --keep FOLDER")
    return 1 if failures or not counts else 0


if __name__ == "__main__":
    sys.exit(main())
