"""`klamm database copy`: whole databases, kept equal through their migrations."""
