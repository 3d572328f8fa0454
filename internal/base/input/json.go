package input

import (
	"bytes"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"
)

// strictJSON reads the forms that package encoding/json writes, and names in any case. It refuses what that
// package would drop or alter: an unknown or repeated field, a list that does not fit its array, and invalid Unicode.
var strictJSON = json.JoinOptions(jsonv1.DefaultOptionsV1(), json.RejectUnknownMembers(true),
	jsontext.AllowDuplicateNames(false), jsontext.AllowInvalidUTF8(false), jsonv1.UnmarshalArrayFromAnyLength(false),
	jsonv1.ReportErrorsWithLegacySemantics(false))

// UnknownFieldError is the name of a field that the decoded type lacks.
type UnknownFieldError string

// Error names the field.
func (e UnknownFieldError) Error() string { return fmt.Sprintf("unknown field %.80q", string(e)) }

// DecodeJSON reads all of r, which must be one JSON value that fits into without loss.
func DecodeJSON[T any](r io.Reader, into *T, more ...json.Options) error {
	err := json.UnmarshalRead(r, into, strictJSON, json.JoinOptions(more...))
	if e, ok := errors.AsType[*jsontext.SyntacticError](err); ok && errors.Is(e.Err, jsontext.ErrDuplicateName) {
		return fmt.Errorf("%.80q is given more than once", e.JSONPointer.LastToken())
	}
	if e, ok := errors.AsType[*json.SemanticError](err); ok && errors.Is(e.Err, json.ErrUnknownName) {
		return UnknownFieldError(e.JSONPointer.LastToken())
	}
	return err
}

// Package encoding/json replaces both of these by U+FFFD, so that two different keys would become one.
var (
	ErrNotUTF8       = fmt.Errorf("%w UTF-8", ErrEncoding)
	ErrHalfCharacter = errors.New(`an escape \u of half a character`)
)

// CheckJSON returns ErrNotUTF8 or ErrHalfCharacter if package encoding/json would alter a string.
// It leaves errors of syntax to that package.
func CheckJSON(text []byte) error {
	value, repeats := jsontext.Value(text), jsontext.AllowDuplicateNames(true)
	switch {
	case !utf8.Valid(text):
		return ErrNotUTF8
	case bytes.Contains(text, []byte(`\u`)) && !value.IsValid(repeats) && value.IsValid(repeats, jsontext.AllowInvalidUTF8(true)):
		return ErrHalfCharacter
	}
	return nil
}
