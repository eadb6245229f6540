"""The .deb and the .rpm. Both have the same files, and run the same three scripts."""

from pathlib import Path
from string import Template

from . import files, scripts
from .files import File, Tree, below
from .release import DEPLOY, SUMMARY, Binary, Release, output

SOURCES = DEPLOY / "packages"
SETTINGS = "etc/klamm/server.properties"
# Confluent's packages own the same names in /usr/bin, and a machine has both during a migration.
KAFKA_SCRIPTS = "usr/lib/klamm/bin"
DESCRIPTION = "Brokers, controllers, Connect, a schema registry and a console that speak Kafka's protocol."


def contents(release: Release, binary: Binary, units: str) -> Tree:
    tree: Tree = {
        "usr/bin/klamm": binary.file,
        SETTINGS: File((SOURCES / "server.properties").read_bytes(), 0o640),
        f"{units}/klamm.service": File.of_path(SOURCES / "klamm.service"),
    }
    tree |= below(KAFKA_SCRIPTS, scripts.of_kafka(release.klamm("container", "links").split()))
    return tree | below("usr/share", release.completions | below("doc/klamm", release.notices))


def script(name: str) -> str:
    return (SOURCES / f"{name}.sh").read_text()


def deb(release: Release, binary: Binary) -> Path:
    tree = contents(release, binary, "lib/systemd/system")
    # Debian's zsh does not look in site-functions below /usr/share.
    tree["usr/share/zsh/vendor-completions/_klamm"] = tree.pop("usr/share/zsh/site-functions/_klamm")
    libraries = [f"libc6 (>= {glibc})", "libgcc-s1"] if (glibc := binary.glibc) else []
    control = {
        "Package": "klamm",
        "Version": release.version,
        "Architecture": binary.debian_architecture,
        "Maintainer": "The Klamm project",
        "Installed-Size": sum(len(it.content) for it in tree.values() if isinstance(it, File)) // 1024,
        "Depends": ", ".join(["passwd", *libraries]),
        "Recommends": "ca-certificates, tzdata",
        "Section": "net",
        "Priority": "optional",
        "Description": f"{SUMMARY}\n {DESCRIPTION}",
    }
    tree["DEBIAN/control"] = File.of_text("".join(f"{name}: {value}\n" for name, value in control.items()))
    tree["DEBIAN/conffiles"] = File.of_text(f"/{SETTINGS}\n")
    for name, source in [("postinst", "installed"), ("prerm", "removing"), ("postrm", "removed")]:
        tree[f"DEBIAN/{name}"] = File(script(source).encode(), 0o755)
    root = release.work / f"deb-{binary.architecture}"
    files.write(tree, root, release.time)
    path = release.out / f"klamm_{release.version}_{binary.debian_architecture}.deb"
    output(*dated(release), "dpkg-deb", "--root-owner-group", "-Zgzip", f"-z{release.level}", "--build", root, path)
    return path


def rpm(release: Release, binary: Binary) -> Path:
    work = release.work / f"rpm-{binary.architecture}"
    files.write(contents(release, binary, "usr/lib/systemd/system"), work / "files", release.time)
    values = {name: script(name).replace("%", "%%") for name in ["installed", "removing", "removed"]}
    spec = Template((SOURCES / "klamm.spec").read_text()).substitute(
        values,
        version=release.version,
        summary=SUMMARY,
        description=DESCRIPTION,
        libraries=f", glibc >= {glibc}, libgcc" if (glibc := binary.glibc) else "",
        files=work / "files",
    )
    (work / "klamm.spec").write_text(spec)
    name = f"klamm-{release.version}-1.{binary.architecture}.rpm"
    macros = {
        "_topdir": work,
        "_rpmdir": release.out,
        "_rpmfilename": name,
        "_binary_payload": f"w{release.level}.gzdio",
    }
    defined = [f"--define={macro} {value}" for macro, value in macros.items()]
    target = f"--target={binary.architecture}-linux"
    output(*dated(release), "rpmbuild", "-bb", "--quiet", target, *defined, work / "klamm.spec")
    return release.out / name


def dated(release: Release) -> list[str]:
    """Returns the beginning of a command that stamps its files with the release's time."""
    return ["env", f"SOURCE_DATE_EPOCH={release.time}"]
