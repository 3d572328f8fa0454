// Package isolate gives sim.Check what the pure package sim cannot have: control of the computer's
// clock, and the stack of a panic. Neither influences a simulated run. They serve to find and to
// describe what is wrong with a user's machine.
package isolate
