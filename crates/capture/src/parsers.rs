//! The types through which fuzz targets reach the parsers of each database.

/// The parsers of what databases send. Each function stands in a file `fuzz.rs` beside its parser, whose items
/// are private.
pub struct Parsers;

/// An event of the binlog with rows, and the values that Klamm reads from it.
pub struct BinlogRows<'a> {
    /// The body of the table map that the event refers to.
    pub table_map: &'a [u8],
    /// The server's number for the event.
    pub kind: u8,
    /// The event without its header, unpacked.
    pub body: &'a [u8],
    /// The first row images. An update has two for each row.
    pub images: Vec<Vec<BinlogCell<'a>>>,
}

/// One column of a row image.
#[derive(Debug)]
pub struct BinlogCell<'a> {
    /// The bytes that the value was read from.
    pub bytes: &'a [u8],
    /// The value.
    pub value: BinlogValue,
}

/// A value of the binlog, before the table's definition and the connector's settings convert it.
#[derive(Debug, PartialEq)]
pub enum BinlogValue {
    /// NULL.
    Null,
    /// An integer, a year, the number of an ENUM's option, or the bits of a SET.
    Integer(i128),
    /// FLOAT or DOUBLE.
    Float(f64),
    /// A decimal with all the digits of its scale.
    Decimal(String),
    /// Year, month, day, hour, minute and second, and the microseconds.
    Civil([i64; 6], i64),
    /// A TIME in microseconds.
    Time(i64),
    /// A TIMESTAMP in microseconds since 1970.
    Instant(i64),
    /// Bytes, or text in its column's character set.
    Bytes(Vec<u8>),
    /// A JSON document as compact text.
    Json(String),
}
