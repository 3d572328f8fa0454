package flow

// Duration is a length of time in the caller's unit, such as message.Ticks or time.Duration.
type Duration interface{ ~int64 | ~uint64 }

// Backoff returns the pause that follows last: twice as long, and between least and most. A last
// pause of 0 starts the series over. If the bounds conflict, most wins.
func Backoff[D Duration](last, least, most D) D {
	if last > most/2 { // doubling could overflow
		return most
	}
	return min(max(2*last, least), most)
}
