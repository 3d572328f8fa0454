package sim

// nextFault makes the next fault happen after a while.
func (w *World) nextFault() {
	w.call(micros(2*w.plan.pace-w.pace.Choose(2*w.plan.pace)), func() {
		if w.phase != chaos {
			return
		}
		w.faults++
		if c := w.source.of("fault", w.faults); c.Chance(63, 64) { // so that it can be left out
			w.fault(c, w.plan.kinds[c.Choose(len(w.plan.kinds))])
		}
		w.nextFault()
	})
}

// fault makes one fault of a kind happen.
func (w *World) fault(c *Chooser, kind int) {
	n := w.nodes[c.Choose(len(w.nodes))]
	w.befall(c, n, kind, micros(c.Scale(50, w.plan.away))*millisecond)
}

// befall makes a fault of a kind happen to a node, for a while if it lasts.
func (w *World) befall(c *Chooser, n *node, kind int, span micros) {
	if kind < faultKinds {
		w.mark("fault: " + faultNames[kind])
	}
	w.logf("fault %d node %d for %d ms", kind, n.slot, span/millisecond)
	switch kind {
	case faultKill, faultPower:
		w.crash(n, kind == faultPower, span)
	case faultStop:
		if n.up {
			w.result.Crashes++
			n.stop()
			w.bootLater(n, span)
		}
	case faultAll:
		power := c.Chance(3, 4)
		for _, n := range w.nodes {
			w.crash(n, power, micros(c.Scale(1, 500))*millisecond)
		}
	case faultIsolate:
		w.partition(func(a, b *node) bool { return a.id == n.id || b.id == n.id }, span)
	case faultHalves:
		sides := c.Choose(1 << w.plan.n)
		w.partition(func(a, b *node) bool { return sides>>a.id&1 != sides>>b.id&1 }, span)
	case faultOneWay:
		sides := c.Choose(1 << w.plan.n)
		w.partition(func(a, b *node) bool { return sides>>a.id&1 < sides>>b.id&1 }, span)
	case faultBreak:
		m := w.nodes[c.Choose(len(w.nodes))]
		if m.id != n.id {
			w.sever(n, m)
			w.call(span/8, func() { w.mend(n, m) })
		}
	case faultPause:
		n.paused = max(w.now+span, n.suspension.until)
	case faultCut:
		if n.up && n.host != nil {
			n.cut(c.Chance(1, 8))
			if !n.up {
				w.result.Crashes++
				w.bootLater(n, span)
			}
		}
	case faultClient:
		w.clients[c.Choose(len(w.clients))].start()
	case faultSync:
		n.fs.FailSync(1 + c.Choose(4))
	case faultDecay:
		w.decay(c, span)
	case faultCorrupt:
		w.corruptAll(c, c.Chance(3, 4))
	case faultDamage:
		w.damageAll(c)
	case faultClocks:
		w.disturbClocks(c, span)
	case faultSuspend:
		w.suspendHosts(c, n)
	case faultRenew:
		w.renew(c, n)
	case faultReplay:
		w.replay(c)
	case faultAmbush:
		w.lieInWait(c, span)
	}
	for i := range w.net.sides {
		if c.Chance(1, 4) {
			w.net.sides[i] = c.Choose(3)
		}
	}
}

// crash ends a process and starts it again after a while.
func (w *World) crash(n *node, power bool, span micros) {
	if !n.up {
		return
	}
	w.result.Crashes++
	n.kill(power)
	w.bootLater(n, span)
}

func (w *World) bootLater(n *node, span micros) {
	w.call(span, func() { w.restart(n) })
}

// restart starts a process that is down and makes its links anew.
func (w *World) restart(n *node) {
	if !n.up && !n.halted && (n.absent == "" || n.absent == zoneSilent) && w.phase < over {
		n.resume()
		n.start(false)
		w.connect(n)
	}
}
