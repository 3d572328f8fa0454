//go:build !race

package allocs

// slack multiplies every limit; see race.go.
const slack = 1
