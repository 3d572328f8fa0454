// Package trail describes what a replica tells an audit log. Package auditlog writes the file.
//
// An [Event] only points to the encoded operation and its result, so that a replica neither
// decodes nor copies anything for it. No replicated result or cost depends on a [Sink] [I4].
package trail
