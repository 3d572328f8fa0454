package service_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/service"
	"github.com/tagma-db/tagma/service/servicetest"
)

const errNegative = service.Error("the amount is negative")

var (
	add    = service.NewMethod[int64, int64]("add")
	reset  = service.NewMethod[struct{}, bool]("reset")
	total  = service.NewQuery[string, string]("total")
	secret = service.NewQuery[struct{}, int64]("secret")
	sums   = service.NewTopic[int64]("sums")
	silent = service.NewTopic[int64]("silent")
	sum    = service.NewCounter("sum")
)

func newAdder() *service.Service {
	s := service.New("adder")
	add.Handle(s, func(tx *service.Tx, amount int64) (int64, error) {
		if amount < 0 {
			return 0, errNegative
		}
		sums.Emit(tx, sum.Add(tx, amount))
		return sum.Get(tx), nil
	})
	reset.Handle(s, func(tx *service.Tx, _ struct{}) (bool, error) { return tx.Privileged(), nil })
	total.Handle(s, func(v service.View, unit string) (string, error) { return fmt.Sprint(sum.Get(v), unit), nil })
	secret.Handle(s, func(v service.View, _ struct{}) (int64, error) { return sum.Get(v), nil })
	total.AllowProofs(s, service.Anyone)
	sums.Allow(s, service.Anyone)
	silent.Allow(s, service.Anyone)
	return s
}

// shows returns a check of a result and its error.
func shows(t *testing.T, want string) func(...any) {
	return func(values ...any) {
		t.Helper()
		if got := fmt.Sprintf("%v", values); got != "["+want+"]" {
			t.Errorf("got %s, want [%s]", got, want)
		}
	}
}

func TestOnRealNodes(t *testing.T) {
	s := newAdder()
	cluster := servicetest.Start(t, s)
	ctx, c := t.Context(), cluster.Client()
	shows(t, "5 <nil>")(add.Call(ctx, c, 5))
	if _, err := add.Call(ctx, c, -1); !errors.Is(err, errNegative) {
		t.Errorf("a refusal: %v", err)
	}
	shows(t, "false <nil>")(reset.Call(ctx, c, struct{}{}))
	shows(t, "true <nil>")(reset.Call(ctx, cluster.AddClient("write", "delegate"), struct{}{}))
	shows(t, "5 kg <nil>")(total.Call(ctx, cluster.AddClient(), " kg"))

	_, position, err := total.CallWithPosition(ctx, c, "")
	shows(t, "1 <nil>")(position, err)
	checkProofs(t, s, c)
	cluster.Stop(3)
	fromNow := sums.Follow(ctx, c, 0)
	checkJSON(t, s, c)
	shows(t, "8 <nil>")(add.Call(ctx, c, 1))
	for _, events := range []iter.Seq2[service.Event[int64], error]{fromNow, sums.Follow(ctx, c, position+1)} {
		for e, err := range events {
			shows(t, "{2 7 false} <nil>")(e, err)
			break
		}
	}
	checkProgress(t, c)
	for _, err := range service.NewTopic[int]("closed").Follow(ctx, c, 1) {
		shows(t, "true")(errors.Is(err, client.ErrFollowRefused))
	}
}

func checkProgress(t *testing.T, c *client.Client) {
	for range 20 { // a follower that is far behind learns of its progress at once
		if _, err := add.Call(t.Context(), c, 0); err != nil {
			t.Fatal(err)
		}
	}
	for e, err := range silent.FollowWithProgress(t.Context(), c, 1) {
		shows(t, "true true <nil>")(e.Progress, e.Position > 0, err)
		break
	}
}

func checkProofs(t *testing.T, s *service.Service, c *client.Client) {
	result, v, err := total.CallVerified(t.Context(), c, s, "m", client.VerifyOptions{Receipt: true})
	shows(t, "5m true <nil>")(result, v.Proven, err)
	receipt, err := client.VerifyReceipt(c.Genesis(), v.Receipt, s)
	if err != nil {
		t.Fatal(err)
	}
	shows(t, "m 5m <nil>")(total.FromReceipt(receipt))

	// For this handler the proof is incomplete, which it tries to hide.
	hiding := service.New("adder")
	total.Handle(hiding, func(v service.View, unit string) (result string, _ error) {
		defer func() { _ = recover() }()
		result = fmt.Sprint(sum.Get(v), unit)
		service.NewMap[int, int]("unproven").Get(v, 1)
		return result, nil
	})
	if _, err := client.VerifyReceipt(c.Genesis(), v.Receipt, hiding); !errors.Is(err, client.ErrInvalidReceipt) {
		t.Errorf("an incomplete proof: %v", err)
	}
	if _, _, err := secret.FromReceipt(receipt); !errors.Is(err, client.ErrInvalidReceipt) {
		t.Errorf("the receipt of another query: %v", err)
	}
	if _, _, err := secret.CallVerified(t.Context(), c, s, struct{}{}, client.VerifyOptions{ProofOnly: true}); !errors.Is(err, client.ErrNoProof) {
		t.Errorf("a proof that no rule allows: %v", err)
	}
}

func checkJSON(t *testing.T, s *service.Service, c *client.Client) {
	shows(t, "[add reset] [secret total] [silent sums]")(s.Names())
	for _, call := range []struct {
		name, request, result string
		err                   error
	}{
		{"add", " 2\n", "7", nil}, {"total", "", `"7"`, nil}, {"add", "-1", "", errNegative}, {"sub", "1", "", service.ErrUnknownMethod},
		{"add", "1 1", "", service.ErrMalformed}, {"reset", `{"all":true}`, "", service.ErrMalformed},
	} {
		if result, err := s.CallJSON(t.Context(), c, call.name, []byte(call.request)); string(result) != call.result || !errors.Is(err, call.err) {
			t.Errorf("%s %s: %s, %v", call.name, call.request, result, err)
		}
	}
	for e, err := range s.FollowJSON(t.Context(), c, "sums", 1) {
		if e.Progress {
			continue
		}
		shows(t, "1 5 <nil>")(e.Position, string(e.Value), err)
		break
	}
	for _, err := range s.FollowJSON(t.Context(), c, "closed", 1) {
		shows(t, "true")(errors.Is(err, client.ErrFollowRefused))
	}
}

// plainCounter is the least that package machine needs for a counter.
type plainCounter struct{}

func (plainCounter) KeepsAllStateInRows() {}

func (plainCounter) Execute(rows machine.Rows, call machine.Call) []byte {
	amount, _ := binary.Uvarint(call.Op)
	stored, _ := rows.Get([]byte("sum"))
	old, _ := binary.Uvarint(stored)
	result := binary.AppendUvarint(nil, old+amount)
	rows.Set([]byte("sum"), result)
	return result
}

// BenchmarkCounter measures what the package costs: the same counter on four nodes, with 64 callers.
func BenchmarkCounter(b *testing.B) {
	b.Run("machine", func(b *testing.B) {
		benchmarkCalls(b, plainCounter{}, func(ctx context.Context, c *client.Client) error {
			_, err := c.Do(ctx, []byte{1})
			return err
		})
	})
	b.Run("service", func(b *testing.B) {
		s := service.New("counter")
		add.Handle(s, func(tx *service.Tx, amount int64) (int64, error) { return sum.Add(tx, amount), nil })
		benchmarkCalls(b, s, func(ctx context.Context, c *client.Client) error {
			_, err := add.Call(ctx, c, 1)
			return err
		})
	})
}

func benchmarkCalls(b *testing.B, m machine.Machine, call func(context.Context, *client.Client) error) {
	c := servicetest.Start(b, m).Client()
	run := func(calls int) {
		var callers sync.WaitGroup
		var started atomic.Int64
		for range 64 {
			callers.Go(func() {
				for started.Add(1) <= int64(calls) {
					if err := call(context.Background(), c); err != nil {
						b.Error(err)
						return
					}
				}
			})
		}
		callers.Wait()
	}
	run(1000) // connects, and opens the session
	b.ResetTimer()
	run(b.N)
	b.StopTimer()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "calls/s")
}
