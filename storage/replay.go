package storage

// Replay syncs the log and yields its records as the disk has them, oldest first.
// They stay valid after the call.
func (l *Log) Replay(yield func(record []byte) error) error {
	l.disk.Lock()
	defer l.disk.Unlock()
	durable, err := l.sync()
	for i := 0; i < len(l.segments) && err == nil; i++ {
		limit := durable + 1
		if i+1 < len(l.segments) {
			limit = min(limit, l.segments[i+1].first)
		}
		err = l.readSegment(l.segments[i], limit, func(h header, body []byte) error {
			if h.kind != kindRecord {
				return nil
			}
			return yield(body)
		})
	}
	return err
}
