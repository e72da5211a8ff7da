package redisstore

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo/store/settings"
)

// A stream's or group's record is a JSON value in a Redis hash. Several processes may change it concurrently, so every
// change is a compare-and-swap: read the value, compute the new record, and pass both to replaceField. If that returns
// false, start over.
//
// A newer release may have stored fields that this one doesn't know, and a change must preserve them. See rewritten.

var (
	addFieldScript     = loadScript("add_field")
	replaceFieldScript = loadScript("replace_field")
)

// rewritten marshals a record together with any unknown fields from its stored JSON.
type rewritten[T streamRecord | groupRecord] struct {
	stored string
	record T
}

func (r rewritten[T]) MarshalJSON() ([]byte, error) {
	encoded, err := settings.KeepUnknown(r.stored, r.record)
	return []byte(encoded), err
}

// readField returns a hash field, or "" if it doesn't exist.
func (rs *redisStore) readField(ctx context.Context, key, field string) (string, error) {
	return runReads(ctx, rs, func() (string, error) {
		value, err := rs.client.HGet(ctx, key, field).Result()
		if errors.Is(err, redis.Nil) {
			return "", nil
		}
		return value, err
	})
}

// readFields returns the named hash fields that exist, or the whole hash if names is empty.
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

// addField stores a record in a hash field unless the field already exists, and returns the field's resulting value.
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

// replaceField replaces a hash field with record, or removes the field if record is nil. It returns false if the field
// no longer equals old.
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

// swapField is like replaceField, but takes a plain string. An empty value removes the field.
func (rs *redisStore) swapField(ctx context.Context, e effect, key, field, old, value string) (bool, error) {
	reply, err := rs.runScript(ctx, e, replaceFieldScript, []string{key}, field, old, value)
	return reply == int64(1), err
}
