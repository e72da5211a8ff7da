package redisstore

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo/store/settings"
)

// The record of a stream or group is JSON in a field of a Redis hash. Several processes may change it at once, so every change is a
// compare-and-swap: read the text, compute the new record, and call replaceField with the old text. If that returns false, begin again.
//
// Processes of a later release may have stored fields that this one does not know. A change must keep them; see rewritten.

var (
	addFieldScript     = loadScript("add_field")
	replaceFieldScript = loadScript("replace_field")
)

// rewritten is a record whose JSON keeps the other fields of the stored one.
type rewritten[T streamRecord | groupRecord] struct {
	stored string
	record T
}

func (r rewritten[T]) MarshalJSON() ([]byte, error) {
	encoded, err := settings.KeepUnknown(r.stored, r.record)
	return []byte(encoded), err
}

// readField returns a field of a hash, or "" if it does not exist.
func (rs *redisStore) readField(ctx context.Context, key, field string) (string, error) {
	return runReads(ctx, rs, func() (string, error) {
		value, err := rs.client.HGet(ctx, key, field).Result()
		if errors.Is(err, redis.Nil) {
			return "", nil
		}
		return value, err
	})
}

// readFields returns the named fields of a hash, or all if there are no names. It leaves out fields that do not exist.
func (rs *redisStore) readFields(ctx context.Context, key string, names []string) (map[string]string, error) {
	return runReads(ctx, rs, func() (map[string]string, error) {
		if len(names) == 0 {
			return rs.client.HGetAll(ctx, key).Result()
		}
		found := make(map[string]string)
		for some := range slices.Chunk(names, maxKeys) {
			values, err := rs.client.HMGet(ctx, key, some...).Result()
			if err != nil {
				return nil, err
			}
			for i, value := range values {
				if text, ok := value.(string); ok {
					found[some[i]] = text
				}
			}
		}
		return found, nil
	})
}

// addField adds a field with a record to a hash, and returns the field. If the field exists, it stays as it is.
func (rs *redisStore) addField(ctx context.Context, key, field string, record any) (value string, isNew bool, err error) {
	encoded, err := json.Marshal(record)
	if err != nil {
		return "", false, err
	}
	reply, err := rs.runScript(ctx, mayChange, addFieldScript, []string{key}, field, string(encoded))
	if err != nil {
		return "", false, err
	}
	value, _ = reply.(string)
	return value, value == string(encoded), nil
}

// replaceField replaces a field of a hash by another record, or removes the field if record is nil. It returns false if the field has changed
// since it was read.
func (rs *redisStore) replaceField(ctx context.Context, key, field, old string, record any) (bool, error) {
	encoded := []byte{}
	if record != nil {
		var err error
		if encoded, err = json.Marshal(record); err != nil {
			return false, err
		}
	}
	return rs.swapField(ctx, mayChange, key, field, old, string(encoded))
}

// swapField is replaceField for a field of any hash, whose value need not be JSON. The value "" removes the field.
func (rs *redisStore) swapField(ctx context.Context, e effect, key, field, old, value string) (bool, error) {
	reply, err := rs.runScript(ctx, e, replaceFieldScript, []string{key}, field, old, value)
	return reply == int64(1), err
}
