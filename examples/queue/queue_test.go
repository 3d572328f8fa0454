package queue

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/service"
	"github.com/tagma-db/tagma/service/servicetest"
)

func TestClaimsTimeOut(t *testing.T) {
	for version, want := range map[int]Counts{1: {Waiting: 1}, 2: {Failed: 1}} {
		s, rows := New(), versioned{servicetest.NewRows(), version}
		execute := func(worker byte, op []byte) []byte {
			return s.Execute(rows, machine.Call{Op: op, Principal: [32]byte{worker}, MachineVersion: version})
		}
		execute(1, Put.Encode(PutRequest{Payload: "a", MaxAttempts: 2 * (version - 1)}))
		first, _ := Claim.Decode(execute(1, Claim.Encode(ClaimRequest{Seconds: 1})))
		s.Expire(rows, 999)
		if _, err := Claim.Decode(execute(2, Claim.Encode(ClaimRequest{Seconds: 1}))); err != ErrEmpty {
			t.Errorf("version %d: a second claim: %v", version, err)
		}
		s.Expire(rows, 1000)
		second, _ := Claim.Decode(execute(2, Claim.Encode(ClaimRequest{Seconds: 2})))
		if second.ID != first.ID || second.Payload != "a" || second.Token <= first.Token {
			t.Errorf("version %d: %+v follows %+v", version, second, first)
		}
		for worker, token := range map[byte]uint64{1: second.Token, 2: first.Token} {
			if _, err := Finish.Decode(execute(worker, Finish.Encode(Ticket{first.ID, token}))); err != ErrNotHeld {
				t.Errorf("version %d: worker %d finishes with token %d: %v", version, worker, token, err)
			}
		}
		s.Expire(rows, 2000)
		if got, err := Stats.Decode(execute(1, Stats.Encode(struct{}{}))); got != want || err != nil {
			t.Errorf("version %d: %+v, %v", version, got, err)
		}
	}
}

// versioned tells timers the version in force.
type versioned struct {
	machine.Rows
	version int
}

func (r versioned) MachineVersion() int { return r.version }

func contents(rows machine.Rows) map[string]string {
	all := map[string]string{}
	rows.Scan(nil, nil, func(key, value []byte) bool { all[string(key)] = string(value); return true })
	return all
}

// These are parts of an operation; see docs/adr/0028-service-formats.md.
const (
	callOnce, shrinking, settle = "\x03", "\x04", "\x05"

	operationID = "\x00\x01" + "owner 01" + "number 1" + "\x00\x00\x00\x00\x00\x00\x10\x00"
)

// Two arbitrary operations meet a queue with a claimed and a waiting job.
func FuzzOperations(f *testing.F) {
	setup := [][]byte{Put.Encode(PutRequest{Payload: "a"}), Put.Encode(PutRequest{Payload: "b"}), Claim.Encode(ClaimRequest{Seconds: 9})}
	for _, op := range append(slices.Clone(setup), Put.Encode(PutRequest{MaxAttempts: 1}), Claim.Encode(ClaimRequest{}),
		Finish.Encode(Ticket{1, 5}), Release.Encode(Ticket{1, 5}), Finish.Encode(Ticket{3, 0}), Stats.Encode(struct{}{})) {
		f.Add(op, op)
		f.Add([]byte(settle+operationID), []byte(callOnce+operationID+string(op[1:])))
		f.Add([]byte(shrinking+operationID+string(op[1:])), op[:len(op)-1])
	}
	releases := []*service.Service{FirstRelease(), New()}
	f.Fuzz(func(t *testing.T, a, b []byte) {
		run := func(s *service.Service, version int) (answers []byte, end map[string]string) {
			rows := versioned{servicetest.NewRows(), version}
			for _, op := range append(slices.Clone(setup), a, b) {
				before := contents(rows)
				answer := s.Execute(rows, machine.Call{Op: op, MachineVersion: version})
				if err := errors.Join(checkAnswer(op, answer, before, contents(rows)), consistent(rows)); err != nil {
					t.Fatalf("version %d, operation %q: %v", version, op, err)
				}
				answers = append(answers, answer...)
			}
			s.Expire(rows, 3600_000)
			if n := claimed.Get(service.ViewOf(rows)); n != 0 {
				t.Fatalf("version %d: %d claims have not timed out", version, n)
			}
			return answers, contents(rows)
		}
		oldAnswers, oldRows := run(releases[0], 1)
		if answers, rows := run(releases[1], 1); !bytes.Equal(answers, oldAnswers) || !maps.Equal(rows, oldRows) {
			t.Fatal("the releases differ at version 1")
		}
		run(releases[1], 2)
	})
}

// checkAnswer requires that no handler has failed, and that a refused call has changed no row at all.
// The operation that settles an earlier call runs no handler, and may change only the records of calls.
func checkAnswer(op, answer []byte, before, after map[string]string) error {
	if _, err := Stats.Decode(answer); errors.Is(err, service.ErrFailed) {
		return err
	}
	if bytes.HasPrefix(op, []byte(settle)) {
		isRecord := func(key, _ string) bool { return key[0] == 'l' || key[0] == 's' }
		maps.DeleteFunc(before, isRecord)
		maps.DeleteFunc(after, isRecord)
	} else if answer[0] == 0 {
		return nil
	}
	if !maps.Equal(before, after) {
		return fmt.Errorf("the answer is %q, but the rows have changed", answer)
	}
	return nil
}

func TestFullQueueCanBeEmptied(t *testing.T) {
	s, rows, number := New(), servicetest.NewRows(), byte(0)
	whileFull := func(op []byte) []byte {
		id := []byte(operationID)
		number++
		id[len(id)-9] = number
		return s.Execute(rows, machine.Call{Op: slices.Concat([]byte(shrinking), id, op[1:])})
	}
	s.Execute(rows, machine.Call{Op: Put.Encode(PutRequest{Payload: "a"})})
	if _, err := Put.Decode(whileFull(Put.Encode(PutRequest{Payload: "b"}))); err == nil {
		t.Error("a full queue has taken a job")
	}
	job, claimErr := Claim.Decode(whileFull(Claim.Encode(ClaimRequest{Seconds: 1})))
	if _, err := Finish.Decode(whileFull(Finish.Encode(Ticket{job.ID, job.Token}))); claimErr != nil || err != nil {
		t.Errorf("claim: %v; finish: %v", claimErr, err)
	}
}
