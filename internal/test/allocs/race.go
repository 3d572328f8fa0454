//go:build race

package allocs

// slack multiplies every limit. The race detector makes sync.Pool drop a quarter of what it is given,
// so encoding/json allocates far more than in the product. The run without it checks the real limits.
const slack = 4
