package examples

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/examples/queue"
	"github.com/tagma-db/tagma/examples/transparency"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/service"
	"github.com/tagma-db/tagma/service/servicetest"
)

// These are parts of an operation; see docs/adr/0028-service-formats.md.
const (
	callOnce, shrinking, settle = "\x03", "\x04", "\x05"

	operationID = "\x00\x01" + "owner 01" + "number 1" + "\x00\x00\x00\x00\x00\x00\x10\x00"
)

// FuzzAllocation limits what an operation makes the example services allocate. Their own fuzz
// targets cannot, because users copy those, and package allocs is internal.
func FuzzAllocation(f *testing.F) {
	proof, ticket := transparency.ProofRequest{Size: 3, Of: 1}, queue.Ticket{ID: 1, Token: 5}
	for _, op := range [][]byte{
		queue.Put.Encode(queue.PutRequest{Payload: "a", MaxAttempts: 1}), queue.Claim.Encode(queue.ClaimRequest{Seconds: 9}),
		queue.Finish.Encode(ticket), queue.Release.Encode(ticket), queue.Stats.Encode(struct{}{}),
		transparency.Append.Encode("a"), transparency.Get.Encode(2), transparency.Head.Encode(struct{}{}),
		transparency.ProveRecord.Encode(proof), transparency.ProveTree.Encode(proof),
	} {
		f.Add(op)
		f.Add(op[:len(op)-1])
		f.Add(slices.Concat([]byte(callOnce+operationID), op[1:]))
		f.Add(slices.Concat([]byte(shrinking+operationID), op[1:]))
	}
	f.Add([]byte(settle + operationID))
	services := []*service.Service{queue.New(), transparency.New()}
	f.Fuzz(func(t *testing.T, op []byte) {
		allocs.Decoder(t, allocs.Default, op, func(op []byte) {
			for _, s := range services {
				s.Execute(servicetest.NewRows(), machine.Call{Op: op, MachineVersion: 1})
			}
		})
	})
}
