// Package codectest checks the rules by which decoders refuse well-formed input.
//
// Each invalid value comes with a valid one that differs little from it. Otherwise a test
// could pass because its input breaks some other rule.
package codectest
