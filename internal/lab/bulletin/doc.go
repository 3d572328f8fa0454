// Package bulletin is a small machine.Publisher for the simulator and for tests of followers.
//
// Clients post events under topics, and the machine counts them for each topic. An event's value begins with
// its own number in that count. So a follower can tell from a read of the count, and from the values alone,
// whether it has missed or repeated an event. A client key can be banned from following a topic.
//
// The package is pure.
package bulletin
