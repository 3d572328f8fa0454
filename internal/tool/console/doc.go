// Package console is the web console: embedded static files, and the JSON that they poll.
// The JSON routes are private to these files and may change.
//
// The console is an ordinary verifying client with one client key. It connects when a
// browser asks for something and disconnects when idle, and it has no background work.
// While a page is visible, it queries each node, and has each group execute an empty operation, about
// once a second. The latencies that it shows include those operations, and are what the nodes claim.
// It changes nothing unless [Options.Demo] is set, and it serves only pages of its own origin.
//
// Without [Options.Login], it serves only those who have the random token in the URL that [Serve] returns.
// It listens beyond loopback only with TLS and [Options.Login]. Every JSON route then needs a
// session, and the static files say nothing about the cluster. The replicas check passwords
// and permissions; the console stores neither.
//
// Names, keys, values, items and messages of nodes are untrusted. The scripts create only text nodes
// from them, and the content security policy forbids parsing any string as HTML.
package console
