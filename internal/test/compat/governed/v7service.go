package governed

import (
	"bytes"
	"strings"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/state/events"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/service"
)

// restoredTimers restores a timer of one second into a keyspace whose lease clock two moves have held back.
func restoredTimers(t *w.Transcript) {
	c := startBoard(t, 2)
	c.startMove(1)
	c.finishMove(c.groups[0], c.groups[1])
	c.startMove(0)
	c.finishMove(c.groups[1], c.groups[0])
	c.wait(10_000)
	c.Use(w.Caller, "source")
	c.call("pin", pinPoster.Encode(poster{Text: "saved"}))
	saved := c.save()
	c.wait(400)

	c.run("approve", &directory.StageRestore{RestoreKeyspaces: *saved.command(), Keyspaces: []directory.ShardKey{directory.KeyOf(saved.target)}})
	id := c.directory().Head.LastCommand
	for _, step := range []control.Restore{{Step: control.RestoreBegin, Link: saved.plan[0].Digest, Proof: saved.plan.Prove(0)},
		{Step: control.RestoreLoad, Link: saved.link, Page: saved.first}, {Step: control.RestoreLoad, Page: saved.last}} {
		step.Keyspace, step.ID = saved.target, id
		c.restoreStep("upload", w.Operator, &control.Stage{Restore: step})
	}
	c.control("complete", w.Operator, &control.SteerRestore{ID: id, Action: directory.CompleteRestore})
	c.Note("the restore is %v", c.directory().Restore.Phase)
	c.Use(w.Caller, "default")
	for _, millis := range []int64{599, 1} {
		c.wait(millis)
		c.call("the version rises when the timer fires", events.Query{Topics: []string{"expired"}}.Encode())
	}
}

// freedSpace pins posters beyond the quota, of which their events take half.
func freedSpace(t *w.Transcript) {
	c := startBoard(t, 1)
	c.set("keyspace-quota", "8KiB")
	for range 10 {
		c.call("pin", pinPoster.Encode(poster{Text: strings.Repeat("p", 1000)}))
	}
	c.call("the oldest events", events.Query{From: 1, To: 99, Topics: []string{"pinned"}}.Encode())
}

// decodedSizes sends lists of empty structs, each of which takes one byte of the request and 4 KiB of memory.
func decodedSizes(t *w.Transcript) {
	type page struct{ Bytes [4096]byte }
	count := service.NewMethod[[]page, int]("count")
	c := startWith(t, 1, 1, func(o *host.Options) {
		s := service.New("pages")
		count.Handle(s, func(_ *service.Tx, pages []page) (int, error) { return len(pages), nil })
		o.Machine = s
	})
	const listOf16Bits, emptyStruct = 0x99, 0xa0 // in CBOR
	for _, pages := range []int{300, 4095, 4096, 4097} {
		op := count.Encode(nil)
		op = append(op[:len(op)-1], listOf16Bits, byte(pages>>8), byte(pages))
		c.call("count", append(op, bytes.Repeat([]byte{emptyStruct}, pages)...))
	}
}
