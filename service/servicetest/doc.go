// Package servicetest starts a real cluster inside a test: four nodes with their own keys and data
// directories, which talk over TLS on loopback. It takes any machine.Machine, such as a *service.Service.
//
//	func TestQueue(t *testing.T) {
//		cluster := servicetest.Start(t, newQueue())
//		c := cluster.Client()
//		// Call the service through c.
//		cluster.Stop(0) // the other three nodes go on
//	}
//
// Use it to test callers, upgrades and restores, which take real time here. To test the machine itself
// under crashes and Byzantine faults, use [github.com/tagma-db/tagma/sim.CheckWith], which is much faster.
// To test a single handler, call the machine on [NewRows].
//
// Every method fails the test if it cannot do its job, so call them from the test's own goroutine. The nodes'
// warnings go to the test's output. The nodes stop, and their data is deleted, when the test ends.
package servicetest
