package redisstore

import (
	"strconv"
	"time"
)

// Script replies consist of strings, integers and lists, which go-redis returns as string, int64 and []any. These
// helpers convert script arguments and replies.

func formatInt(n int64) string { return strconv.FormatInt(n, 10) }

func formatBool(b bool) string {
	if b {
		return "1"
	}
	return "0"
}

func ceilMillis(d time.Duration) int64 { return int64((d + time.Millisecond - 1) / time.Millisecond) }

// parseInt parses a string from a Redis reply, and returns 0 if it is missing or not a number.
func parseInt(text any) int64 {
	s, _ := text.(string)
	n, _ := strconv.ParseInt(s, 10, 64)
	return n
}

// leadingIntegers returns a list's elements up to the first that isn't an integer.
func leadingIntegers(reply any) []int64 {
	list, _ := reply.([]any)
	numbers := make([]int64, 0, len(list))
	for _, item := range list {
		n, ok := item.(int64)
		if !ok {
			break
		}
		numbers = append(numbers, n)
	}
	return numbers
}

// scanReply copies a list's values to targets, each of which must be an *int64, a *string or a *[]any. It returns false
// if the list's length or types don't match.
func scanReply(reply any, targets ...any) bool {
	values, _ := reply.([]any)
	if len(values) != len(targets) {
		return false
	}
	for i, value := range values {
		var ok bool
		switch target := targets[i].(type) {
		case *int64:
			*target, ok = value.(int64)
		case *string:
			*target, ok = value.(string)
		case *[]any:
			*target, ok = value.([]any)
		}
		if !ok {
			return false
		}
	}
	return true
}
