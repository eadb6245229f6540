"""A user logs in to the console at a real OpenID provider, in Chromium."""

import unittest

from console import login


class Login(unittest.TestCase):
    def test_a_login_at_an_openid_provider_has_the_rights_of_its_user(self):
        login.main()
