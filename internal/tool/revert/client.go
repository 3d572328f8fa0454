package revert

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/kv"
)

// Client is a client key whose changes a revert undoes.
type Client struct {
	Key     kv.WriterKey
	Name    string // empty if the directory does not name the key
	Revoked bool   // it can no longer use the cluster
}

// String describes the client in a sentence.
func (c Client) String() string {
	if c.Name == "" {
		return "client " + c.Key.String()
	}
	return fmt.Sprintf("client %q (%s)", c.Name, c.Key)
}

// ParseKey reads a public key in hexadecimal. It refuses the zero key, which stands for an unknown writer.
func ParseKey(text string) (_ kv.WriterKey, ok bool) {
	raw, err := hex.DecodeString(text)
	if err != nil || len(raw) != len(kv.WriterKey{}) {
		return kv.WriterKey{}, false
	}
	key := kv.WriterKey(raw)
	return key, key != kv.WriterKey{}
}

// FindClient returns the client that a key or a name stands for. A key need not be known,
// because a confined reader knows no others, and a restored keyspace may be from another cluster.
func FindClient(known directory.KnownClients, given string) (Client, error) {
	if key, ok := ParseKey(given); ok {
		if at := slices.IndexFunc(known, func(x directory.KnownClient) bool { return kv.WriterKey(x.Key) == key }); at >= 0 {
			return clientOf(known[at]), nil
		}
		return Client{Key: key}, nil
	}
	named := known.Named(given)
	switch len(named) {
	case 0:
		return Client{}, advice.Refuse("give its key as `tagma history` prints it; a confined client key knows no names of others",
			"no client key is known to have or to have had the name %.80q", given)
	case 1:
		return clientOf(named[0]), nil
	}
	keys := make([]string, len(named))
	for i, x := range named {
		if keys[i] = kv.WriterKey(x.Key).String(); x.Former {
			keys[i] += " (revoked)"
		}
	}
	return Client{}, advice.Refuse("give one of them as --client", "several keys have had the name %q: %s", given, strings.Join(keys, ", "))
}

func clientOf(x directory.KnownClient) Client {
	return Client{Key: kv.WriterKey(x.Key), Name: x.Name, Revoked: x.Former}
}
