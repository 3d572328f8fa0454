package files

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/input"
)

const (
	maxArmored    = 8 << 20   // bytes of a file
	maxProposal   = 1<<31 - 1 // bytes of a proposal, which may hold a genesis
	checksumBytes = 6
)

// Armor names a kind of text file that carries one binary value between people. The
// text survives quoting, rewrapping and re-encoding by mail programs and editors.
type Armor string

func (a Armor) markers() (begin, end string) {
	label := " TAGMA " + strings.ToUpper(string(a))
	return "BEGIN" + label, "END" + label
}

func checksum(raw []byte) []byte {
	sum := sha256.Sum256(raw)
	return sum[:checksumBytes]
}

// Encode returns the text for a value.
func (a Armor) Encode(v codec.Value) []byte {
	begin, end := a.markers()
	raw := codec.Encode(v)
	text := fmt.Appendf(nil, "-----%s-----\n", begin)
	for line := range slices.Chunk(base64.RawStdEncoding.AppendEncode(nil, append(checksum(raw), raw...)), 64) {
		text = append(append(text, line...), '\n')
	}
	return fmt.Appendf(text, "-----%s-----\n", end)
}

// Decode reads the one block in text, and ignores what surrounds it.
func (a Armor) Decode(text []byte, v codec.Value) error {
	begin, end := a.markers()
	_, rest, begins := strings.Cut(strings.Join(strings.Fields(string(text)), " "), begin)
	body, _, ends := strings.Cut(rest, end)
	raw, err := base64.RawStdEncoding.DecodeString(strings.Map(onlyBase64, body))
	switch {
	case !begins:
		return fmt.Errorf("it has no line with %q", begin)
	case strings.Contains(rest, begin):
		return errors.New("it contains more than one")
	case !ends || err != nil || len(raw) < checksumBytes || !bytes.Equal(raw[:checksumBytes], checksum(raw[checksumBytes:])):
		return errors.New("it is truncated or was altered")
	case codec.Decode(raw[checksumBytes:], v) != nil:
		return errors.New("it is malformed, or from a newer release")
	}
	return nil
}

func onlyBase64(r rune) rune {
	if 'A' <= r && r <= 'Z' || 'a' <= r && r <= 'z' || '0' <= r && r <= '9' || r == '+' || r == '/' {
		return r
	}
	return -1
}

// Read decodes a file in any Unicode encoding.
func (a Armor) Read(path string, v codec.Value) error {
	text, err := input.ReadText(path, sizeLimit(path, "BEGIN TAGMA PROPOSAL", maxArmored, maxProposal))
	if err != nil {
		return err
	}
	if err := a.Decode(text, v); err != nil {
		return advice.Refuse("check that this is the right file, or ask its author for another copy", "%s is not a valid %s: %w", path, a, err)
	}
	return nil
}
