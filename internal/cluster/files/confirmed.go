package files

import (
	"encoding/hex"
	"encoding/json"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// ConfirmedFile holds the time at which a quorum last confirmed the membership. Only a client or
// node with a trust age writes it.
const ConfirmedFile = "confirmed"

// Confirmation says when a quorum of group 0 last answered.
type Confirmation struct {
	Cluster string    `json:"cluster"`
	Time    time.Time `json:"time"`
	Epoch   uint64    `json:"epoch"`
	Version uint64    `json:"version"` // of the directory
}

// ReadConfirmation returns the one in dir if the reader knows its epoch, and otherwise
// the founding time. dir may be empty.
func ReadConfirmation(dir string, g *Genesis, known *message.Config) (c Confirmation) {
	if dir != "" {
		raw, err := ReadBounded(filepath.Join(dir, ConfirmedFile), 4<<10)
		if err == nil && json.Unmarshal(raw, &c) == nil && c.Cluster == hex.EncodeToString(known.Cluster[:]) && c.Epoch <= known.Epoch && time.Until(c.Time) < time.Minute {
			return c
		}
	}
	founded, _ := time.Parse(time.RFC3339, g.Created) // an unreadable time counts as long ago
	return Confirmation{Time: founded}
}

// WriteConfirmation records that a quorum of cfg answered a question asked at a time.
func WriteConfirmation(dir string, cfg *message.Config, asked time.Time, version uint64) error {
	text, err := json.Marshal(Confirmation{hex.EncodeToString(cfg.Cluster[:]), asked.UTC(), cfg.Epoch, version})
	if err != nil {
		return err
	}
	return ReplaceFile(filepath.Join(dir, ConfirmedFile), append(text, '\n'), 0o600)
}
