package files

import (
	"bytes"
	"encoding/json"
	"errors"

	"github.com/tagma-db/tagma/internal/base/input"
)

// The shortest text of a valid entry, in bytes.
const (
	minKeyText   = 64
	minGroupText = len(`{"id":0,"nodes":[0]}`)
	minRangeText = len(`{"lo":0,"hi":0}`)
	spareText    = 16 << 10 // lets a few short entries reach the checks that explain them
)

// unmarshalGenesis counts the entries of the lists before it decodes them. A node can send a
// genesis to any client, and two bytes of text could otherwise become a hundred in memory.
func unmarshalGenesis(raw []byte) (*Genesis, error) {
	if err := checkEntryCounts(raw); err != nil {
		return nil, err
	}
	g := &Genesis{}
	return g, input.DecodeJSON(bytes.NewReader(raw), g)
}

func checkEntryCounts(raw []byte) error {
	// Each entry follows a comma or a bracket. That bound suffices for a fleet's genesis, and spares three passes over it.
	if most := bytes.Count(raw, []byte(",")) + bytes.Count(raw, []byte("[")); most*minKeyText <= len(raw)+spareText {
		return nil
	}
	var lists struct {
		Nodes, Clients, Operators entryCount
		Groups                    groupCount
	}
	if err := json.Unmarshal(raw, &lists); err != nil {
		return err
	}
	keys := int(lists.Nodes + lists.Clients + lists.Operators)
	if keys*minKeyText+lists.Groups.text > len(raw)+spareText {
		return errors.New("its lists have entries that are too short to be valid")
	}
	return nil
}

// entryCount adds up the lengths of a list, whose field may be repeated.
type entryCount int

// UnmarshalJSON implements json.Unmarshaler.
func (n *entryCount) UnmarshalJSON(text []byte) error {
	var entries []skipped
	_ = json.Unmarshal(text, &entries) // the second pass explains a wrong type
	*n += entryCount(len(entries))
	return nil
}

// groupCount adds up the least text that a list of groups needs.
type groupCount struct{ text int }

// UnmarshalJSON implements json.Unmarshaler.
func (n *groupCount) UnmarshalJSON(text []byte) error {
	d := json.NewDecoder(bytes.NewReader(text))
	if token, _ := d.Token(); token != json.Delim('[') {
		return nil
	}
	var group struct{ Ranges entryCount }
	for ; d.More(); n.text += minGroupText {
		if err := d.Decode(&group); err != nil {
			return errors.New("a group is not an object")
		}
	}
	n.text += int(group.Ranges) * minRangeText
	return nil
}

// skipped takes no memory.
type skipped struct{}

// UnmarshalJSON implements json.Unmarshaler.
func (*skipped) UnmarshalJSON([]byte) error { return nil }
