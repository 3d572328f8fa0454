package directory

// Health is an opinion on a node. It takes effect once a quorum of group 0 shares it.
type Health uint8

// Opinions.
const (
	Up Health = iota
	Down
	Evict
)

// Accepts reports whether an opinion would change a node at an agreed time. An
// eviction waits while it could not be repaired, while too many others are under
// way, and while so many nodes are down that the network is the likelier cause.
// Evictions stall in a group without a quorum, so they delay the next by at most EvictAfter.
func (h *Head) Accepts(n *Node, opinion Health, s *Settings, now int64) bool {
	c, down := h.Census, n.DownSince != 0
	switch {
	case n.State == Removed:
		return false
	case n.Destroyed(): // it stays down, whoever answers with its key
		return false
	case opinion == Evict:
		replaceable := c.Active > h.GroupSize && (c.Eligible > h.GroupSize || !n.Eligible)
		room := c.Evicting < max(1, c.Active/100) || now-h.EvictedAt >= s.EvictAfter
		return down && n.State == Active && now-n.DownSince >= s.EvictAfter &&
			replaceable && room && !c.widelyDown()
	}
	return opinion == Up && down || opinion == Down && !down
}

// widelyDown reports whether over a third of the active nodes are down.
func (s *Census) widelyDown() bool { return 3*s.Down > s.Active }

// SetHealth applies an opinion that a quorum shares.
func (d *Directory) SetHealth(id int, opinion Health) {
	n := d.Node(id)
	if n == nil || !d.Accepts(n, opinion, &d.Policy().Settings, d.now) {
		return
	}
	switch n.Verdicts++; opinion {
	case Down:
		n.DownSince = d.now
	case Evict:
		n.State = Evicted
		d.editHead(func(h *Head) { h.EvictedAt = d.now })
	case Up:
		if n.DownSince = 0; n.State == Evicted && !d.Convicted(id) {
			n.State = Active
			d.voidPlans()
		}
	}
	d.updateNode(n)
	d.unsettle()
}
