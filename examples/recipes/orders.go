package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"regexp"
	"sync/atomic"
	"time"

	"github.com/gomodule/redigo/redis"
)

const timeout = 3 * time.Second

var (
	replicas  = []string{"127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"}
	temporary = regexp.MustCompile(`^(TRYAGAIN|CLUSTERDOWN|UNKNOWN)`)
	dials     atomic.Int64
	pool      = redis.Pool{MaxIdle: 4, Dial: dial}
)

func dial() (redis.Conn, error) {
	address := replicas[int(dials.Add(1)-1)%len(replicas)]
	return redis.Dial("tcp", address, redis.DialPassword(os.Getenv("REDIS_PASSWORD")),
		redis.DialConnectTimeout(timeout), redis.DialReadTimeout(timeout), redis.DialWriteTimeout(timeout))
}

func retrying(command string, args ...any) (any, error) {
	for attempt := 1; ; attempt++ {
		conn := pool.Get()
		reply, err := conn.Do(command, args...)
		conn.Close() // the pool drops a broken connection
		var refusal redis.Error
		if err == nil || attempt == 10 || errors.As(err, &refusal) && !temporary.MatchString(refusal.Error()) {
			return reply, err
		}
		fmt.Fprintln(os.Stderr, "retrying:", err)
		time.Sleep(200 * time.Millisecond)
	}
}

func main() {
	for number := 1; number <= 3; number++ {
		key := fmt.Sprintf("order:%d", number)
		if _, err := retrying("SET", key, "paid"); err != nil {
			log.Fatal(err)
		}
		fmt.Println("stored", key)
		time.Sleep(time.Second)
	}
	state, err := redis.String(retrying("GET", "order:1"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("order:1 is", state)
}
