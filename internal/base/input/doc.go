// Package input reads what users hand to Tagma: files and lines with a size
// limit, and text in the Unicode encodings that editors save.
//
// A reader refuses input as soon as it passes the limit, without reading the
// rest, and never replaces bytes that it cannot decode.
package input
