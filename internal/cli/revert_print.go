package cli

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/tagma-db/tagma/internal/tool/revert"
)

// revertList prints the keys that a revert leaves or undoes in part and, in a preview, those that it would write.
type revertList struct {
	out     *bufio.Writer
	asJSON  bool
	preview bool
	bar     *progress
	keys    int64 // so far
}

func newRevertList(r *reverter, keys int64) *revertList {
	return &revertList{out: bufio.NewWriter(r.out), asJSON: r.format == "json", preview: !r.yes, bar: newProgress(r.err, "key", keys)}
}

// jsonRevertKey names its key as dump does.
type jsonRevertKey struct {
	Action revert.Action   `json:"action"`
	Key    string          `json:"key,omitzero"`
	Key64  []byte          `json:"key64,omitzero"`
	Item   json.RawMessage `json:"item,omitzero"`
	Reason revert.Reason   `json:"reason,omitzero"`
}

func (l *revertList) add(result revert.Result) error {
	l.keys++
	defer l.bar.add(l.keys, 1)
	wouldWrite := l.preview && result.Action != revert.Done
	if result.Reason == "" && !wouldWrite {
		return nil
	}
	l.bar.clear()
	if err := l.print(result); err != nil || !l.bar.terminal {
		return err
	}
	return l.out.Flush() // or the bar would appear within a line
}

func (l *revertList) print(result revert.Result) error {
	if l.asJSON {
		key := jsonRevertKey{Action: result.Action, Key64: result.Key, Item: result.Item, Reason: result.Reason}
		if utf8.Valid(result.Key) {
			key.Key, key.Key64 = string(result.Key), nil
		}
		return writeJSON(l.out, key)
	}
	name := keyOrItem(result.Key, result.Item)
	if result.Reason != "" {
		name += fmt.Sprintf(" (%s): %s", result.Reason, result.Reason.Explain())
	}
	return printLine(l.out, "%-6s %s", result.Action, name)
}

// keyOrItem names a key in a list. item is the key of its DynamoDB item as JSON, or nil.
func keyOrItem(key, item []byte) string {
	return cmp.Or(string(item), strconv.Quote(string(key)))
}

func (l *revertList) end() error {
	l.bar.end()
	return l.out.Flush()
}

// revertSummary ends the output of revert.
type revertSummary struct {
	At    time.Time `json:"at"`
	Until time.Time `json:"until,omitzero"`
	revertedClient
	DryRun  bool `json:"dry_run"`
	Resumed bool `json:"resumed"`
	revert.Counts
	Plan string `json:"plan,omitzero"` // of a revert that remains unfinished
	Next string `json:"next,omitzero"`
}

func (r *reverter) summarize(span revert.Span, counts revert.Counts, resumed bool) error {
	s := revertSummary{At: span.At, Until: span.Until, DryRun: !r.yes, Resumed: resumed, Counts: counts}
	at := span.At.Format(time.RFC3339)
	text := fmt.Sprintf("reverted to %s; keys put: %d, deleted: %d, left: %d", at, counts.Put, counts.Deleted, counts.Left)
	if s.DryRun {
		text = fmt.Sprintf("keys that a revert to %s would put: %d, delete: %d, leave: %d", at, counts.Put, counts.Deleted, counts.Left)
	}
	if counts.Done > 0 {
		text += fmt.Sprintf(", already done: %d", counts.Done)
	}
	if !span.By.IsZero() {
		s.revertedClient = revertedClient{Client: r.culprit.Key.String(), ClientName: r.culprit.Name, User: r.byUser, Partial: counts.Listed() > 0}
		text += r.clientLines(counts)
	} else if counts.Left > 0 {
		text += "\nA transaction that wrote one of the listed keys may be undone in part."
	}
	if s.DryRun && !span.Until.IsZero() { // the list cannot show the keys that the span has just missed
		text += "\nWrites from " + span.Until.Format(time.RFC3339) + " on stay. If the mistake lasted into that second, give a later --until."
	}
	previewsOldPlan, leavesUnproven := s.DryRun && resumed, r.yes && counts.Unproven > 0
	if previewsOldPlan || leavesUnproven {
		s.Plan = r.plan
	}
	switch {
	case s.DryRun && (resumed || counts.Put+counts.Deleted > 0):
		s.Next = r.command(span, "--yes")
		text += "\nThis was a dry run, which has changed nothing. To revert, run:\n  " + s.Next
	case s.DryRun:
		text += "\nThis was a dry run. A revert would change nothing."
	case counts.Unproven > 0:
		s.Next = r.command(span, "--recreate")
		text += fmt.Sprintf("\nThe plan %s stays, because it has the old values of the unproven keys. To see what putting them would do, run:\n  %s\nTo give them up, run `%s`.", r.plan, s.Next, r.cancelCommand()) //quoted: by that method
	}
	return r.tell(s, "%s", text)
}
