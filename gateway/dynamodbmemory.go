package gateway

import (
	"context"
	"errors"
	"net/http"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
)

// itemToken is the unit in which reads of DynamoDB's items wait for room, in bytes.
const itemToken = 16 << 10

// admit reserves a request's body, and gives it the meter for all else that it takes.
func (d *DynamoDB) admit(next http.Handler) http.Handler {
	metered := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		m := &requestMeter{call: memory.MeterOf(r.Context()).(*reservation), reads: d.reads}
		next.ServeHTTP(w, r.WithContext(memory.WithMeter(r.Context(), m)))
	})
	return d.process.admission.admitBodies(metered, func(w http.ResponseWriter, r *http.Request, _ error) {
		d.api.Refuse(w, r, memoryRefusal(d.process.table.budget, connectionBytes+valueCopies*r.ContentLength))
	}, false)
}

// memoryRefusal returns the error for a connection that needs some bytes in all. SDKs repeat a throttled request,
// which is in vain if even an idle gateway would refuse it.
func memoryRefusal(b *budget, needed int64) error {
	if needed > b.limit/4*3 {
		return apierr.ErrBeyondMemory
	}
	return apierr.ErrNoMemory
}

// requestMeter is the memory.Meter and the store.ReadQueue of one request.
type requestMeter struct {
	call  *reservation
	reads replyPool
}

// Reserve implements memory.Meter.
func (m *requestMeter) Reserve(bytes int) error {
	err := m.call.Reserve(bytes)
	if errors.Is(err, errNoMemory) {
		return memoryRefusal(m.call.conn.table.budget, m.call.conn.memory.size()+int64(bytes))
	}
	return err
}

// Enter implements store.ReadQueue.
func (m *requestMeter) Enter(ctx context.Context, size func() int) (granted int, leave func(), _ error) {
	taken, ok := m.reads.take(ctx, func() int { return (size() + itemToken - 1) / itemToken })
	if !ok {
		m.call.conn.table.refuse(memoryLimit)
		return 0, nil, apierr.ErrNoMemory
	}
	return taken * itemToken, func() { m.reads.giveBack(taken) }, nil
}

// taskMeter is the memory.Meter of the background tasks, which have no connection. They get as much as a request.
type taskMeter struct{ table *connectionTable }

// Reserve implements memory.Meter.
func (m taskMeter) Reserve(bytes int) error {
	m.table.reserving.Lock()
	defer m.table.reserving.Unlock()
	b := m.table.budget
	if bytes > 0 && b.used.Load()+int64(bytes) > b.limit/4*3 {
		return apierr.ErrNoMemory
	}
	b.add(int64(bytes))
	return nil
}
