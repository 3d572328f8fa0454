// Package links models hosts with limited bandwidth, for the simulators. It is pure.
//
// Each host has an uplink and a downlink. A connection behaves like one of package
// transport over TCP: it delivers what it has accepted, shares both links unequally with
// other connections, lets short frames overtake long ones, does not queue a long frame
// twice, and drops what exceeds its queue. Propagation delay and loss are the caller's.
package links
