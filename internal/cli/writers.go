package cli

import (
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// writerNames has the names of client keys, as far as a command knows them.
type writerNames map[kv.WriterKey]string

// parseWriterNames reads values of the form NAME=KEY.
func parseWriterNames(given []string) (writerNames, error) {
	names := writerNames{}
	for _, pair := range given {
		at := strings.LastIndexByte(pair, '=')
		key, err := hex.DecodeString(pair[at+1:])
		if at < 1 || err != nil || len(key) != len(kv.WriterKey{}) {
			return nil, usage("write NAME=KEY, with all 64 digits of the client's public key", "--name %.80q is invalid", pair)
		}
		if other, named := names[kv.WriterKey(key)]; named && other != pair[:at] {
			return nil, usage("give each key one name", "--name calls one key %q and %q", other, pair[:at])
		}
		names[kv.WriterKey(key)] = pair[:at]
	}
	return names, nil
}

// byText returns the names by the text of each key.
func (names writerNames) byText() map[string]string {
	all := make(map[string]string, len(names))
	for key, name := range names {
		all[key.String()] = name
	}
	return all
}

var causeVerbs = map[kv.Cause]string{
	kv.CauseTTL:          "deleted for its TTL by",
	kv.CauseLeaseRevoked: "deleted with its lease by",
	kv.CauseLeaseExpired: "expired with the lease of a put by",
	kv.CauseRecovery:     "taken from its lost lease by a recovery, after a put by",
}

// describe says when, how and by whom a version was made. It quotes all that its writer may have chosen.
func (names writerNames) describe(w *kv.Writer, deleted bool) string {
	verb := "put by"
	if deleted {
		verb = "deleted by"
	}
	if w == nil {
		return "time unknown, " + verb + " an unknown client"
	}
	if special, ok := causeVerbs[w.Cause]; ok {
		verb = special
	}
	who := "client " + w.Client.String()
	if name := names[w.Client]; w.Client == (kv.WriterKey{}) {
		who = "an unknown client"
	} else if name != "" {
		who = fmt.Sprintf("client %q (%s)", name, w.Client)
	}
	if w.Delegated {
		who += fmt.Sprintf(" on behalf of user %q", w.User)
	} else if w.User != "" {
		who += fmt.Sprintf(" as user %q", w.User)
	}
	return fmt.Sprintf("%s, %s %s", writerTime(w), verb, who)
}

func writerTime(w *kv.Writer) string { return time.Unix(w.Second, 0).UTC().Format(time.RFC3339) }

// versionLines returns one line for each version.
func (names writerNames) versionLines(versions []kv.Event) string {
	var b strings.Builder
	for _, e := range versions {
		fmt.Fprintf(&b, "revision %d, %s", e.KV.Mod, names.describe(e.Writer, e.Deleted))
		if !e.Deleted {
			fmt.Fprintf(&b, ": %q", e.KV.Value)
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// historyBounds says what a whole list of so many versions covers.
func historyBounds(h *client.KeyHistory, versions int) string {
	text := fmt.Sprintf("versions: %d; complete from revision %d to %d", versions, h.CompleteFrom, h.Revision)
	if h.CompleteFrom > 1 {
		text += "; earlier versions may be missing"
	}
	return text + "\n" + restoreLine(h)
}

func restoreLine(h *client.KeyHistory) string {
	if h.Restored == 0 {
		return ""
	}
	return fmt.Sprintf("a restore or a recovery at revision %d may have lost versions from before it\n", h.Restored)
}

type jsonWriter struct {
	Client     string `json:"client,omitempty"` // absent if it is unknown
	ClientName string `json:"client_name,omitempty"`
	User       string `json:"user,omitempty"`
	Delegated  bool   `json:"delegated,omitempty"`
	Cause      string `json:"cause"`
	Time       string `json:"time"`
}

// json returns nil for a version without a writer.
func (names writerNames) json(w *kv.Writer) *jsonWriter {
	if w == nil {
		return nil
	}
	out := &jsonWriter{User: w.User, Delegated: w.Delegated, Cause: w.Cause.String(), Time: writerTime(w)}
	if w.Client != (kv.WriterKey{}) {
		out.Client, out.ClientName = w.Client.String(), names[w.Client]
	}
	return out
}
