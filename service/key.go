package service

import (
	"encoding/hex"
	"errors"
)

// ClientKey is the public key of a client. It can be stored, and be the key of a [Map]. As text and in JSON
// it has the 64 hexadecimal digits that `client ls` prints. A program finds its own by passing the key file in
// its client directory to client.ReadKey, and converting the public half of that key.
type ClientKey [32]byte

var errClientKey = errors.New("a client key has 64 hexadecimal digits")

// String returns the hexadecimal digits.
func (k ClientKey) String() string { return hex.EncodeToString(k[:]) }

// MarshalText implements [encoding.TextMarshaler].
func (k ClientKey) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, k[:]), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (k *ClientKey) UnmarshalText(text []byte) error {
	if len(text) != hex.EncodedLen(len(k)) {
		return errClientKey
	}
	key, err := hex.DecodeString(string(text))
	if err != nil {
		return errClientKey
	}
	*k = ClientKey(key)
	return nil
}
