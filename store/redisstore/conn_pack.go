package redisstore

import (
	"fmt"
	"slices"
	"strconv"
)

// ElastiCache Serverless refuses requests with more than 3,999 arguments, but an append needs one argument per event,
// and splitting it up would make it non-atomic. A call with too many arguments therefore packs several into one, each
// prefixed by its length, and runs a variant of its script that unpacks them first:
//
//	"a", "", "order"  becomes  "1:a0:5:order"
//
// The format must match unpack_arguments.lua. It is never stored.

const (
	// maxArguments limits the length of a request, including the command name.
	maxArguments = 3999
	// maxKeys leaves room for the packs. Any further keys are packed too, which works as long as they are in the same
	// hash slot as the declared keys.
	maxKeys  = 2900
	maxPacks = 1000
)

// fitRequest returns the script and the EVALSHA command for the call, packing the arguments if there are too many.
func (c *call) fitRequest() (*script, []any) {
	if len(c.args) <= maxArguments {
		return c.script, c.args
	}
	const head = 3 // the command, the hash and the number of keys
	declared := min(c.keys, maxKeys)
	args := []any{"evalsha", c.script.unpacking.hash, declared}
	args = append(args, c.args[head:head+declared]...)
	args = append(args, c.keys-declared) // the number of packed values that are keys
	packed := c.args[head+declared:]
	for some := range slices.Chunk(packed, len(packed)/maxPacks+1) {
		args = append(args, packArguments(some))
	}
	return c.script.unpacking, args
}

func packArguments(args []any) (pack []byte) {
	for _, arg := range args {
		text := formatArgument(arg)
		pack = strconv.AppendInt(pack, int64(len(text)), 10)
		pack = append(pack, ':')
		pack = append(pack, text...)
	}
	return pack
}

// formatArgument formats an argument the way go-redis would.
func formatArgument(arg any) string {
	switch arg := arg.(type) {
	case string:
		return arg
	case []byte:
		return string(arg)
	case bool:
		return formatBool(arg)
	}
	return fmt.Sprint(arg) // an integer
}
