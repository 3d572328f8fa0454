package health

import (
	"bufio"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// ExhibitText is an item of evidence in words and numbers. Every text in it is made
// here, none by a replica.
type ExhibitText struct {
	File    string      `json:"file,omitempty"`
	ID      string      `json:"id"`
	Accused int         `json:"accused"` // a node ID
	Kind    string      `json:"kind"`
	Class   string      `json:"class"` // signed or witnessed
	Proven  bool        `json:"proven"`
	Problem string      `json:"problem,omitempty"` // why it is not
	Message string      `json:"message"`           // kind of the accused's message; "-" if that is not shown
	View    uint64      `json:"view"`
	Seq     uint64      `json:"seq"`
	Group   uint64      `json:"group"`
	Seen    []int       `json:"seen,omitempty"` // replicas that hold it
	Frames  []FrameText `json:"frames,omitempty"`
	Why     []string    `json:"why,omitempty"`

	Conviction *Conviction `json:"conviction,omitempty"` // that rests on it
}

// Who names the accused. One of a cluster from which this one was recovered has no ID any more.
func (t *ExhibitText) Who() string {
	if t.Conviction != nil && t.Accused == directory.FormerNode {
		return t.Conviction.Address + "(former)"
	}
	return strconv.Itoa(t.Accused)
}

// Status says in a word what has become of the item.
func (t *ExhibitText) Status() string {
	switch {
	case t.Conviction != nil && t.Conviction.Ending == directory.Standing.String():
		return Convicted
	case t.Conviction != nil:
		return t.Conviction.Ending
	case t.Proven:
		return Proven
	}
	return "unproven"
}

// FrameText is one message of an item.
type FrameText struct {
	Message string `json:"message"`
	Author  int    `json:"author"` // -1: none, its digest is its name
	View    uint64 `json:"view"`
	Seq     uint64 `json:"seq"`
	Says    string `json:"says"`
	Digest  string `json:"digest"`
	Bytes   int    `json:"bytes"`
}

// String describes the message in one line.
func (f *FrameText) String() string {
	who := ""
	if f.Author >= 0 {
		who = fmt.Sprintf(" by replica %d", f.Author)
	}
	where := ""
	if view, slot := Place(f.Message, f.View, f.Seq); view != "-" {
		where = ", view " + view
		if slot != "-" {
			where += ", slot " + slot
		}
	} else if slot != "-" {
		where = ", slot " + slot
	}
	return fmt.Sprintf("%s%s%s: %s (%d bytes, digest %.16s)", f.Message, who, where, f.Says, f.Bytes, f.Digest)
}

// Place is the view and the slot that a message speaks of; "-" where its kind
// names none.
func Place(message string, view, seq uint64) (string, string) {
	v, s := strconv.FormatUint(view, 10), strconv.FormatUint(seq, 10)
	switch message {
	case "pre-prepare", "prepare", "commit":
		return v, s
	case "view-change", "new-view":
		return v, "-"
	case "checkpoint":
		return "-", s
	}
	return "-", "-"
}

// Explain is Summary with the item's messages, and with why they convict.
func (x *Exhibit) Explain() ExhibitText {
	t := x.Summary()
	if x.Item == nil && x.Conviction != nil {
		t.Why = []string{fmt.Sprintf("Group 0 has verified a proof against node %s, and the directory records its digest.", t.Who()),
			"A proof may contain data, so group 0 shows it only to an operator's key."}
		return t
	}
	if x.Item == nil && x.Charge.Signed() {
		t.Why = []string{"This item could not be verified: " + x.Doubt + "."}
		return t
	}
	if x.Item == nil {
		t.Why = []string{fmt.Sprintf("The reporting replicas say that replica %d sent them an invalid message. Trust that once f+1 replicas report such items.", t.Accused),
			"The message may contain data, so they show it only to an operator's key, or to a client key with the backup right."}
		return t
	}
	t.Why, t.Frames = reasons(x.Roster, x.Item), frames(x.Roster, x.Item)
	if t.Accused == directory.FormerNode && t.Conviction != nil {
		t.Why = append(t.Why, "This happened in a cluster from which this one was recovered, so the node has no ID any more. It ran at "+t.Conviction.Address+".")
	}
	if x.Doubt != "" {
		t.Why = append(t.Why, "But this item is not proven: "+x.Doubt+".")
	}
	return t
}

// Summary says whom an item accuses, and of what.
func (x *Exhibit) Summary() ExhibitText {
	t := ExhibitText{ID: hex.EncodeToString(x.ID[:]), Accused: x.Roster.Node(x.Culprit), Kind: x.Charge.String(), Class: "witnessed", Proven: x.Proven(),
		Message: "-", Group: x.Roster.Config.Group}
	if x.Item != nil {
		view, seq := x.Item.Place()
		t.Message, t.View, t.Seq = message.Kind(x.Item.Frames[0].Kind).String(), uint64(view), uint64(seq)
	}
	t.Seen, t.Problem, t.Conviction = x.holders(), x.Doubt, describeConviction(x.Conviction)
	if x.Charge.Signed() {
		t.Class = "signed"
	}
	return t
}

// reasons is why an item convicts.
func reasons(r admin.Roster, e *message.Evidence) []string {
	f, accused := e.Frames[0], r.Node(e.Culprit)
	kind, q := message.Kind(f.Kind), r.Config.Size().Quorum()
	onlyKey := fmt.Sprintf("Only the holder of replica %d's private key can have signed this.", accused)
	switch e.Charge {
	case message.ChargeEquivocation:
		once := "for a view and slot"
		switch kind {
		case message.KindCheckpoint:
			once = "for a slot"
		case message.KindViewChange, message.KindNewView:
			once = "for a view"
		}
		return []string{fmt.Sprintf("Replica %d signed two different %ss %s.", accused, kind, once),
			"A correct replica signs one, and after a restart sends that one again unchanged.", onlyKey}
	case message.ChargeDiverged:
		return []string{fmt.Sprintf("Replica %d signed a state that %d others, a quorum, contradict for the same slot.", accused, q),
			"Most replicas in a quorum are correct, and correct replicas have the same state after each slot.", onlyKey}
	case message.ChargeInvalid:
		return []string{fmt.Sprintf("Replica %d signed a %s whose body, or a certificate in it, is invalid.", accused, kind),
			"A correct replica verifies every signature that it includes, and sends only messages that its role allows.", onlyKey}
	case message.ChargeNewView:
		return []string{fmt.Sprintf("Replica %d signed a new-view that does not follow from the view-changes that it names.", accused),
			fmt.Sprintf("A correct primary cites its own view-change and %d others for that view, and derives its proposals from them.", q-1), onlyKey}
	case message.ChargeBatch:
		return []string{fmt.Sprintf("Replica %d proposed a batch that no correct replica prepares:", accused),
			"it contains an invalid message or exceeds the batch size limit.", onlyKey}
	}
	return []string{fmt.Sprintf("The reporting replicas received this message from replica %d, and no correct replica sends it.", accused),
		"Others cannot verify its origin. Trust it once f+1 replicas report such items, since at least one of them is correct."}
}

// maxFrameTexts is how many messages of an item are described.
const maxFrameTexts = 16

func frames(r admin.Roster, e *message.Evidence) (out []FrameText) {
	for _, f := range e.Frames[:min(len(e.Frames), maxFrameTexts)] {
		one := message.Evidence{Frames: []*wire.Frame{f}}
		view, seq := one.Place()
		d := f.Digest()
		t := FrameText{Message: message.Kind(f.Kind).String(), Author: r.Node(int(f.Author)), View: uint64(view), Seq: uint64(seq),
			Says: says(r.Config, f), Digest: hex.EncodeToString(d[:]), Bytes: len(f.Raw())}
		out = append(out, t)
	}
	return out
}

// signedTime formats a message's time, given in Unix milliseconds, without losing precision.
func signedTime(millis int64) string {
	return time.UnixMilli(millis).UTC().Format("2006-01-02T15:04:05.000Z")
}

// says is what a message says, as far as it decodes.
func says(cfg *message.Config, f *wire.Frame) string {
	m, err := message.Decode(cfg, f)
	if err != nil {
		return "does not decode: " + err.Error()
	}
	if v, ok := m.Vote(); ok {
		if v.Digest.IsZero() {
			return "the null batch"
		}
		return "batch " + hex.EncodeToString(v.Digest[:8])
	}
	if k, ok := m.Checkpoint(); ok {
		return fmt.Sprintf("root %x, time %s", k.Root[:], signedTime(k.Time)) // whole, because a forged root may differ anywhere
	}
	if b, ok := m.Batch(); ok {
		return fmt.Sprintf("%d requests, time %s", len(b.Requests), signedTime(b.Time))
	}
	if q, ok := m.Request(); ok {
		return fmt.Sprintf("number %d of client %.16s", q.Number, q.Client.String())
	}
	return "decodes"
}

// PickExhibit finds the one item whose id begins with the given digits.
func PickExhibit(found []Exhibit, digits string) (*Exhibit, error) {
	var hit *Exhibit
	for i := range found {
		if !strings.HasPrefix(hex.EncodeToString(found[i].ID[:]), digits) {
			continue
		}
		if hit != nil {
			return nil, advice.Refuse("give more digits", "several items begin with %q", digits)
		}
		hit = &found[i]
	}
	if hit == nil || digits == "" {
		return nil, advice.Refuse("see `tagma evidence ls`", "evidence item %q was not found on any replica", digits)
	}
	return hit, nil
}

// VerifyEvidenceFile judges one file by the members' keys alone.
func VerifyEvidenceFile(genesis *client.Genesis, known *directory.Copy, name string) (t ExhibitText, err error) {
	f, err := asowner.Open(name)
	if err != nil {
		return t, err
	}
	defer func() { _ = f.Close() }() // it was only read
	r, limit := bufio.NewReader(f), message.MaxEvidence
	if head, _ := r.Peek(64); admin.IsBundle(head) || admin.IsProof(head) {
		limit = admin.MaxEvidenceFile
	}
	raw, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if err != nil {
		return t, err
	}
	if len(raw) > limit {
		return ExhibitText{File: name, Problem: "it is larger than the limit of " + input.Size(limit) + " for an evidence file"}, nil
	}
	if admin.IsProof(raw) {
		t = verifyProofFile(known, raw)
		t.File = name
		return t, nil
	}
	e, roster, doubt := admin.OpenEvidence(genesis, known, raw)
	if e == nil {
		return ExhibitText{File: name, Problem: doubt.Error()}, nil
	}
	x := Exhibit{Exhibit: client.Exhibit{EvidenceRef: e.Ref(), Item: e}, Roster: roster}
	t = x.Summary()
	t.File = name
	invalid := message.NewOpener(roster.Config, auth.Ed25519{}).Verify(e)
	if doubt == nil && invalid == nil {
		doubt = admin.CheckSigners(known, roster, e)
	}
	switch retired := errors.Is(doubt, admin.ErrKeyRetired); {
	case retired && invalid == nil:
		t.Problem = validButRetired
	case retired:
		t.Problem = invalid.Error() + " (checked with the key that the accused had then, which has been retired since)"
	case doubt != nil:
		t.Problem = doubt.Error()
	case invalid != nil:
		t.Problem = invalid.Error()
	default:
		t.Why, t.Frames = reasons(roster, e), frames(roster, e)
	}
	t.Proven = t.Problem == ""
	return t, nil
}

// validButRetired explains a file that was proof until the accused node lost its key.
const validButRetired = "the signatures are valid under the key that the accused had then, but that key has since been retired or has left the group. " +
	"Whoever obtains a retired key can forge such a file, so it counts only if it was saved before that. " +
	"To verify it, give --dir the public files that `tagma evidence export` saved with it, and compare the checksums that were noted then"
