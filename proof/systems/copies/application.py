"""Applies the migrations of Django and Wagtail, each after a line on standard input. It prints the name of each.

usage: python application.py URL, in an environment with the packages of requirements.txt
"""

import sys
from typing import Any
from urllib.parse import urlsplit

import django
import pymysql
from django.conf import settings
from django.db import connection
from django.db.migrations.executor import MigrationExecutor

DJANGO_APPS = ["admin", "auth", "contenttypes", "sessions", "sites", "redirects", "flatpages", "postgres"]
WAGTAIL_APPS = ["admin", "documents", "embeds", "images", "search", "users", "contrib.forms", "contrib.redirects"]


def configure(url: str) -> None:
    parts = urlsplit(url)
    database = {"ENGINE": f"django.db.backends.{parts.scheme}", "NAME": parts.path[1:], "USER": parts.username}
    database |= {"PASSWORD": parts.password, "HOST": parts.hostname, "PORT": str(parts.port)}
    apps = [f"django.contrib.{name}" for name in DJANGO_APPS]
    apps += ["taggit", "wagtail", *(f"wagtail.{name}" for name in WAGTAIL_APPS)]

    pymysql.install_as_MySQLdb()
    settings.configure(DATABASES={"default": database}, INSTALLED_APPS=apps, SECRET_KEY="test", STATIC_URL="s/")
    django.setup()


def take_turns(action: str, migration: Any = None, _fake: bool = False) -> None:
    if action == "apply_success":
        print(migration, flush=True)
        sys.stdin.readline()


if __name__ == "__main__":
    configure(sys.argv[1])
    executor = MigrationExecutor(connection, take_turns)
    # A squashed migration would skip the history that this is about.
    executor.loader.replace_migrations = False
    executor.loader.build_graph()
    for squashed, migration in executor.loader.replacements.items():
        executor.loader.graph.remove_replacement_node(squashed, migration.replaces)
    executor.migrate(executor.loader.graph.leaf_nodes())
