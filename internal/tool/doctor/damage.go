package doctor

import "github.com/tagma-db/tagma/internal/tool/health"

// damage reports damaged stores, and the items that survive in none.
func (e *examination) damage() {
	for _, g := range e.Status.Groups {
		if loss := g.Loss(); loss != "" {
			e.found(Problem, g.ListLossCommand()+"  # with the directories of all nodes, once they are stopped; it only lists what is lost; or use tagma restore",
				"group %d has lost %s: they are damaged at every replica", g.Group, loss)
		}
	}
	for _, r := range e.nodesWhere(health.Replica.Damaged) {
		e.found(Problem, onHost(r.ID, "journalctl --dmesg --priority err")+", to check the disk; keep the node running, because its peers may need its intact rows",
			"node %d is repairing: %s", r.ID, r.Reason)
	}
}
