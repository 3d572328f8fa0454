//go:build unix

package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/service"
)

type note struct {
	Text string `json:"text"`
}

// notes repeats and publishes what it is told.
func notes() *service.Service {
	s, posted, count := service.New("notes"), service.NewTopic[note]("posted"), service.NewCounter("count")
	posted.Allow(s, service.Anyone)
	service.NewTopic[note]("silent").Allow(s, service.Anyone)
	service.NewMethod[note, note]("post").Handle(s, func(tx *service.Tx, n note) (note, error) {
		if n.Text == "" {
			return n, service.Error("the note is \x1b[1mempty")
		}
		count.Add(tx, 1)
		posted.Emit(tx, n)
		return n, nil
	})
	service.NewQuery[struct{}, int64]("count").Handle(s, func(v service.View, _ struct{}) (int64, error) { return count.Get(v), nil })
	return s
}

func TestCallThatTookEffectIsNeverNotDone(t *testing.T) {
	s, other, count := service.New("notes"), service.New("notes"), service.NewCounter("count")
	service.NewQuery[struct{}, int64]("count").Handle(s, func(v service.View, _ struct{}) (int64, error) { return count.Get(v), nil })
	service.NewMethod[struct{}, json.RawMessage]("add").Handle(s, func(tx *service.Tx, _ struct{}) (json.RawMessage, error) {
		count.Add(tx, 1)
		return json.RawMessage("{"), nil
	})
	service.NewMethod[struct{}, bool]("add").Handle(other, func(*service.Tx, struct{}) (bool, error) { return true, nil })
	t.Setenv("TAGMA_DIR", testcluster.Start(t, testcluster.Genesis(1), node.Options{Machine: s}).Dir)
	t.Setenv("TAGMA_TIMEOUT", "1m")
	expectOf(t, s, outcome.ExitUnknown, "took effect, but its result has no JSON form", "call", "add")
	expectOf(t, other, outcome.ExitUnknown, "has run, but its result is not of type bool", "call", "add")
	expectOf(t, s, exitDone, "2\n", "call", "count")
}

func TestCallAndFollow(t *testing.T) {
	const hostile = `{"text":"\u001b[2J\u009b\u202e see ` + "`tagma status`" + `"}`
	s := notes()
	c := testcluster.Start(t, testcluster.Genesis(1), node.Options{Machine: s})
	t.Setenv("TAGMA_DIR", c.Dir)
	t.Setenv("TAGMA_TIMEOUT", "1m")
	expectOf(t, s, exitDone, "Methods: post\nQueries: count\n", "call", "--help")
	expectOf(t, s, exitDone, hostile+"\n", "call", "post", hostile)
	expectOf(t, s, exitUsage, "choose one of: post, count", "call", "missing")
	expectOf(t, s, exitUsage, "not JSON", "call", "post", "{")
	expectOf(t, s, exitUsage, "choose one of: posted", "follow", "missing")
	expectOf(t, s, exitFailed, `unknown field "txet"`, "call", "post", `{"txet":"a"}`)
	if text := expectOf(t, s, exitFailed, "own call: the note is", "call", "post"); strings.Contains(text, "\x1b") {
		t.Errorf("an error controls the terminal: %q", text)
	}
	expectOf(t, s, exitDone, "1\n", "call", "count")
	expectOf(t, s, exitFailed, `a request has the form {"text":""}`, "call", "post", "7")
	newer := notes()
	service.NewMethod[note, note]("pin").Handle(newer.Since(2), func(_ *service.Tx, n note) (note, error) { return n, nil })
	expectOf(t, newer, exitFailed, "for whether this program's version is in force", "call", "pin")

	if line := firstFollowed(t, s, "posted"); !strings.HasPrefix(line, `{"position":`) || !strings.HasSuffix(line, `,"value":`+hostile+"}\n") {
		t.Errorf("the first event is %q", line)
	}
	if line := firstFollowed(t, s, "silent", "--progress"); !strings.HasSuffix(line, `,"progress":true}`+"\n") {
		t.Errorf("the first line of a silent topic is %q", line)
	}
}

// firstFollowed returns the first line that follow prints, and then interrupts it.
func firstFollowed(t *testing.T, s *service.Service, args ...string) string {
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	r, w := io.Pipe()
	ended := make(chan int, 1)
	go func() {
		ended <- (&app{out: w, err: t.Output(), machine: s, invoked: "own"}).run(ctx, append([]string{"follow", "--from", "1"}, args...))
		_ = w.Close() // it never fails
	}()
	line, _ := bufio.NewReader(r).ReadString('\n') // the caller checks the line
	stop()
	if _, err := io.Copy(io.Discard, r); err != nil || <-ended != exitDone {
		t.Errorf("Ctrl-C is a failure: %v", err)
	}
	return line
}
