//! Entry points for Klamm's own fuzz targets. They may change in any release.
