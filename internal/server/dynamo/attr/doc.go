// Package attr has DynamoDB's attribute values: their types, sizes and order, the JSON of the API, and the bytes that are stored.
//
// Values are immutable, so that items may share them. A nil [Value] stands for a missing attribute, and a nil [Map] for a missing item.
//
// Two encodings are stored formats. [Encode] writes an item as a format byte and deterministic CBOR. [AppendKey] writes a
// string, binary or number so that the order of the bytes is that of the values, and no encoding is a prefix of another.
//
// [Decode] reads a stored item into maps. A caller that only passes the item on as JSON uses [Check], which
// reads it in place.
package attr
