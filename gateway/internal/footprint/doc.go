// Package footprint bounds the memory that a message will take, from its encoding and before
// it is decoded. Two bytes of protobuf or JSON can become a hundred in memory, so a length
// says little.
//
// A footprint covers all that the decoder allocates, which the fuzz targets check, and the
// forms into which the gateway converts the message. Measuring takes linear time and
// allocates nothing. It does not validate: the decoder still reports malformed input.
package footprint
