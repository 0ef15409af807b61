// Writes influxd.bolt with bbolt, the library of InfluxDB 2, for the shards of ../influxdb: go run write.go
//
// The databases of that fixture get IDs as names, and buckets give them names again. There are enough
// buckets for a tree of two levels, and the last transaction renames one.
package main

import (
	"encoding/binary"
	"fmt"
	"os"

	bolt "go.etcd.io/bbolt"
)

var ids = map[string]string{"telegraf": "00000000000000a1", "other": "00000000000000b2"}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Replaces the name with which each database of a meta.db begins.
func withIds(meta []byte) (out []byte) {
	for len(meta) > 0 {
		tag := meta[0]
		number, length := binary.Uvarint(meta[1:])
		meta = meta[1+length:]
		var body []byte
		if tag&7 == 2 {
			body, meta = meta[:number], meta[number:]
		}
		if tag>>3 == 5 {
			if id, found := ids[string(body[2:2+body[1]])]; found {
				body = append([]byte("\x0a\x10"+id), body[2+body[1]:]...)
				number = uint64(len(body))
			}
		}
		out = append(binary.AppendUvarint(append(out, tag), number), body...)
	}
	return out
}

func main() {
	db := must(bolt.Open("influxd.bolt", 0o644, &bolt.Options{PageSize: 1024, NoGrowSync: true}))
	defer db.Close()
	put := func(bucket, key string, value []byte) {
		must(0, db.Update(func(tx *bolt.Tx) error {
			return must(tx.CreateBucketIfNotExists([]byte(bucket))).Put([]byte(key), value)
		}))
	}
	name := func(id, name string) {
		put("bucketsv1", id, fmt.Appendf(nil, `{"id":%q,"orgID":"0000000000000001","type":0,"name":%q}`, id, name))
	}
	put("v1_tsm1_metadata", "meta.db", withIds(must(os.ReadFile("../influxdb/meta/meta.db"))))
	for number := 1; number <= 20; number++ {
		name(fmt.Sprintf("%016x", number), fmt.Sprint("unused ", number))
	}
	name(ids["other"], "garden")
	name(ids["telegraf"], "old name")
	name(ids["telegraf"], "Home Assistant")
}
