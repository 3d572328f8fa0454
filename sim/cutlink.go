package sim

// cutLinks has one in four unrestricted runs cut single links, one after the other, in one direction
// or in both. Unlike a partition, such a cut leaves both ends a quorum, but not the same one.
func (w *World) cutLinks() {
	if w.plan.n < 3 || w.plan.calm || w.o.restrictsFaults() {
		return
	}
	if c := w.source.of("single links"); c.Chance(1, 4) {
		w.cutNextLink(c, 0)
	}
}

func (w *World) cutNextLink(c *Chooser, after micros) {
	w.call(after+micros(c.Scale(50, 2000))*millisecond, func() {
		if w.phase != chaos {
			return
		}
		from := c.Choose(w.plan.n)
		to, both := (from+1+c.Choose(w.plan.n-1))%w.plan.n, c.Chance(2, 3)
		span := micros(c.Scale(200, 8000)) * millisecond
		w.mark("fault: one link cut")
		w.logf("the link from %d to %d is cut for %d ms; both ways: %t", from, to, span/millisecond, both)
		w.partition(func(a, b *node) bool { return a.id == from && b.id == to || both && a.id == to && b.id == from }, span)
		w.cutNextLink(c, span)
	})
}

// restrictsFaults reports whether the options ask for particular faults, or for none.
func (o Options) restrictsFaults() bool {
	return o.Calm || o.Crash || len(o.Faults) > 0 || len(o.Periods) > 0 || o.Outage != nil || o.load != nil
}
