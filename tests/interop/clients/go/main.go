// Writes 10,000 points with each of InfluxData's two clients, and prints what InfluxQL finds.
// usage: go-client URL TOKEN
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	v2 "github.com/influxdata/influxdb-client-go/v2"
	v1 "github.com/influxdata/influxdb1-client/v2"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func main() {
	url, token := os.Args[1], os.Args[2]
	first := must(v1.NewHTTPClient(v1.HTTPConfig{Addr: url, Username: "go", Password: token}))
	_, _, err := first.Ping(time.Second)
	check(err)
	second := v2.NewClient(url, token)
	must(second.Health(context.Background()))
	must(second.Ready(context.Background()))
	must(second.BucketsAPI().FindBucketByName(context.Background(), "home"))

	batch := must(v1.NewBatchPoints(v1.BatchPointsConfig{Database: "home"}))
	writer := second.WriteAPI("house", "home")
	start := time.Now().Add(-3 * time.Hour)
	for i := range 10000 {
		tags := map[string]string{"room": fmt.Sprint("room ", i%100)}
		fields := map[string]any{"n": i, "t": float64(i) / 4, "on": true, "note": `a "b", c`}
		at := start.Add(time.Duration(i) * time.Second)
		batch.AddPoint(must(v1.NewPoint("v1", tags, fields, at)))
		writer.WritePoint(v2.NewPoint("v2", tags, fields, at))
	}
	check(first.Write(batch))
	second.Close()

	// The client of version 2 reads only with Flux.
	for _, name := range []string{"v1", "v2"} {
		query := v1.NewQuery(`SELECT count("on"), sum(n), max(t), last(note) FROM `+name, "home", "")
		query.Chunked = name == "v2"
		answer := must(first.Query(query))
		check(answer.Error())
		fmt.Println(answer.Results[0].Series[0].Values[0][1:]...)
	}
}
