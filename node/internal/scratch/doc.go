// Package scratch provides temporary directories for work that may hold keys and much
// data, and creates directories atomically from them. What a killed process leaves behind
// is removed by the next one that works in the same place.
package scratch
