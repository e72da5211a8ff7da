package testservers

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
	"strconv"
	"time"
)

// bsonDocument holds the encoded fields of a BSON document. This module must not import the MongoDB driver, and the
// server ships without a shell, so this file implements just enough of the wire protocol to start a replica set.
type bsonDocument []byte

const (
	bsonDouble   = 0x01
	bsonString   = 0x02
	bsonEmbedded = 0x03
	bsonArray    = 0x04
	bsonBool     = 0x08
	bsonInt      = 0x10
)

func encodeInt(n int) []byte { return binary.LittleEndian.AppendUint32(nil, uint32(n)) }

func (d bsonDocument) with(kind byte, name string, value []byte) bsonDocument {
	return slices.Concat(d, []byte{kind}, []byte(name+"\x00"), value)
}

func (d bsonDocument) withInt(name string, n int) bsonDocument {
	return d.with(bsonInt, name, encodeInt(n))
}

func (d bsonDocument) withString(name, text string) bsonDocument {
	return d.with(bsonString, name, append(encodeInt(len(text)+1), text+"\x00"...))
}

func (d bsonDocument) withDocument(name string, inner bsonDocument) bsonDocument {
	return d.with(bsonEmbedded, name, inner.encode())
}

func (d bsonDocument) withArray(name string, items []bsonDocument) bsonDocument {
	var array bsonDocument
	for i, item := range items {
		array = array.withDocument(strconv.Itoa(i), item)
	}
	return d.with(bsonArray, name, array.encode())
}

func (d bsonDocument) encode() []byte { return slices.Concat(encodeInt(4+len(d)+1), d, []byte{0}) }

func (d bsonDocument) isTrue(name string) bool {
	return bytes.Contains(d, bsonDocument{}.with(bsonBool, name, []byte{1}))
}

func (d bsonDocument) isOK() bool {
	return bytes.Contains(d, bsonDocument{}.with(bsonDouble, "ok", binary.LittleEndian.AppendUint64(nil, math.Float64bits(1))))
}

// runMongoCommand runs a command on the admin database.
func runMongoCommand(ctx context.Context, address string, command bsonDocument) (reply bsonDocument, err error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	defer conn.Close() //nolint:errcheck // the reply says what has happened
	if err := conn.SetDeadline(time.Now().Add(mongoPatience)); err != nil {
		return nil, err
	}
	// The layout is: length, request ID, response ID, opcode, flags, and one section of kind 0.
	const opMsg = 2013
	message := slices.Concat(encodeInt(1), encodeInt(0), encodeInt(opMsg), encodeInt(0), []byte{0}, command.withString("$db", "admin").encode())
	if _, err := conn.Write(append(encodeInt(4+len(message)), message...)); err != nil {
		return nil, err
	}
	var length uint32
	if err := binary.Read(conn, binary.LittleEndian, &length); err != nil {
		return nil, err
	}
	reply, err = io.ReadAll(io.LimitReader(conn, int64(length)-4))
	if err == nil && !reply.isOK() {
		err = fmt.Errorf("MongoDB has refused the command: %q", []byte(reply))
	}
	return reply, err
}
