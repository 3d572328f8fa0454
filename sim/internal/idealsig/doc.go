// Package idealsig models unforgeable signatures with a fast keyed hash. It is sound
// only in simulations, where each participant is given the Signer of its own key.
package idealsig
