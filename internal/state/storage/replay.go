package storage

// Replay syncs the log and yields its records from the disk, repaired if need be, oldest first.
// They stay valid after the call.
func (l *Log) Replay(yield func(record []byte) error) error {
	l.disk.Lock()
	defer l.disk.Unlock()
	durable, err := l.sync(kindBoot)
	for i := 0; i < len(l.segments) && err == nil; i++ {
		limit := durable + 1
		if i+1 < len(l.segments) {
			limit = min(limit, l.segments[i+1].first)
		}
		var buf []byte
		if buf, _, err = l.readMended(l.segments[i], limit, durable); err != nil {
			break
		}
		err = l.walkAll(buf, l.segments[i], limit, func(h header, body []byte) error {
			if h.kind != kindRecord {
				return nil
			}
			return yield(body)
		})
	}
	return err
}
