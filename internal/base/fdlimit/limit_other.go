//go:build !unix

package fdlimit

func systemLimit() int { return unlimited }
