package machineid

import (
	"context"
	"path/filepath"
	"strings"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// Question is a read of the cluster keyspace that asks a node about its machine.
type Question string

// The questions.
const (
	Resets  Question = "machine resets access?" // it is a machine.AccessResetter
	Bumps   Question = "machine bumps?"         // it is a machine.Bumper
	Misread Question = "machine misreads?"      // it is Custom, and writes rows when it gets a key-value read
)

// Answer is that to a Question. The empty Answer means unknown.
type Answer string

// The known answers.
const (
	Yes Answer = "yes"
	No  Answer = "no"
)

// AnswerOf returns Yes or No.
func AnswerOf(yes bool) Answer {
	if yes {
		return Yes
	}
	return No
}

func parseAnswer(text []byte) Answer {
	if a := Answer(strings.TrimSpace(string(text))); a == Yes || a == No {
		return a
	}
	return ""
}

// Answers returns what a node that runs m, whose ID is id, replies to Query and to each Question.
func Answers(m machine.Machine, id ID) map[string][]byte {
	_, resets := m.(machine.AccessResetter)
	_, bumps := m.(machine.Bumper)
	rows := &notedRows{Rows: storage.NewMemRows()}
	if id.Kind == Custom {
		answersAsStoreOn(rows, m, trialCall())
	}
	return map[string][]byte{Query: []byte(id.String()), string(Resets): []byte(AnswerOf(resets)),
		string(Bumps): []byte(AnswerOf(bumps)), string(Misread): []byte(AnswerOf(rows.written))}
}

type notedRows struct {
	machine.Rows
	written bool
}

func (r *notedRows) Set(key, value []byte) {
	r.written = true
	r.Rows.Set(key, value)
}

// Ask returns the answer that f+1 members of c's group give.
func (q Question) Ask(ctx context.Context, c *client.Client) Answer {
	return parseAnswer(c.ControlPlane().Query(ctx, []byte(q)))
}

// OfCluster returns the ID that f+1 members of c's group report, or the zero ID. Unlike
// Group.Ask, it uses the client's own links.
func OfCluster(ctx context.Context, c *client.Client) ID {
	return Parse(string(c.ControlPlane().Query(ctx, []byte(Query))))
}

// ServesStore reports whether c's keyspace answers a key-value read with a key-value result. A Custom
// machine may: a wrapper can refuse the trial of Of, and pass on the calls of real clients.
func ServesStore(ctx context.Context, c *client.Client) (bool, error) {
	result, err := c.ControlPlane().Read(ctx, trialCall().Op)
	if err != nil {
		return false, err
	}
	_, foreign := kv.DecodeResult(result)
	return foreign == nil, nil
}

// bumpsFile records the answer to Bumps in a node directory or a backup. It is no part of File,
// whose syntax earlier releases check.
const bumpsFile = "BUMPER"

// ReadBumps returns the answer to Bumps that dir records, if any.
func ReadBumps(dir string) Answer {
	text, _ := input.ReadText(filepath.Join(dir, bumpsFile), 16) // without it, a restore warns
	return parseAnswer(text)
}

// WriteBumps records a known answer to Bumps in dir.
func WriteBumps(dir string, a Answer) error {
	if a == "" || a == ReadBumps(dir) {
		return nil
	}
	return files.ReplaceFile(filepath.Join(dir, bumpsFile), []byte(a+"\n"), 0o644)
}

// bumpsSuffix ends a label. Earlier releases refuse any other field in the index of a backup,
// and any other text after an ID, but their Parse ignores spaces.
var bumpsSuffix = map[Answer]string{Yes: " ", No: "  "}

// Label returns an ID and the answer to Bumps as one line, for the index of an incremental backup.
func Label(id ID, bumps Answer) string { return id.String() + bumpsSuffix[bumps] }

// WriteLabel records in dir what a Label says.
func WriteLabel(dir, label string) error {
	id := Parse(label)
	if err := id.Write(dir); err != nil {
		return err
	}
	for bumps := range bumpsSuffix {
		if label == Label(id, bumps) {
			return WriteBumps(dir, bumps)
		}
	}
	return nil
}
