// Package wideops draws the requests of a hostile tenant, for the cluster simulator and for
// `tagma-live mix`. It knows every operation of package kv and the limits of its arguments, but no attack.
//
// Requests whose every field is random rarely reach a limit, because each undoes what the last has
// built up. A [Habit] therefore makes each choice once and then sticks to it: a few kinds of
// operation, the length of each list, and whether each name is always new or always the same. It
// prefers the widest arguments. One habit may grant 1,024 new leases in each request, and another
// fill one lease with long keys and revoke it.
//
// The caller counts the work that the requests cause, and compares it with their [Request.Price].
package wideops
