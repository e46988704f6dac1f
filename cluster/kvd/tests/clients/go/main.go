// Uses a cluster with go-redis and its default settings.
//
// usage: kvd-clients CLIENT use|count HOST:PORT,... [CERTS]
//
// CLIENT: go-redis or go-redis-cluster. The phases and the variables are those of client.py.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

var background = context.Background()

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func expect(found, expected any) {
	if fmt.Sprint(found) != fmt.Sprint(expected) {
		panic(fmt.Sprintf("%v instead of %v", found, expected))
	}
}

func connect(name string, servers []string, certs []string) redis.UniversalClient {
	var config *tls.Config
	token, retries := os.Getenv("TOKEN"), 0 // 0: the default
	if strings.HasSuffix(os.Getenv("RUN"), "+once") {
		retries = -1
	}
	if len(certs) > 0 {
		authority, err := os.ReadFile(certs[0] + "/ca.pem")
		check(err)
		config = &tls.Config{RootCAs: x509.NewCertPool()}
		config.RootCAs.AppendCertsFromPEM(authority)
	}
	if len(certs) > 0 && token == "" {
		own, err := tls.LoadX509KeyPair(certs[0]+"/client.pem", certs[0]+"/client.key")
		check(err)
		config.Certificates = []tls.Certificate{own}
	}
	if name == "go-redis" {
		return redis.NewClient(&redis.Options{
			Addr: servers[0], TLSConfig: config, Password: token, MaxRetries: retries,
		})
	}
	return redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: servers, TLSConfig: config, Password: token, MaxRedirects: retries,
	})
}

func use(client redis.UniversalClient) {
	check(client.Set(background, "greeting", "grüezi", 0).Err())
	greeting, err := client.Get(background, "greeting").Result()
	check(err)
	expect(greeting, "grüezi")
	expect(client.Get(background, "nothing").Err(), redis.Nil)
	check(client.Set(background, "{p}a", 100, 0).Err())
	check(client.Del(background, "{p}b").Err())
	answers, err := client.TxPipelined(background, func(pipe redis.Pipeliner) error {
		pipe.DecrBy(background, "{p}a", 60)
		pipe.IncrBy(background, "{p}b", 60)
		return nil
	})
	check(err)
	expect(answers[1].(*redis.IntCmd).Val(), 60)
	check(client.Watch(background, func(watching *redis.Tx) error {
		value, err := watching.Get(background, "{p}b").Int()
		check(err)
		_, err = watching.TxPipelined(background, func(pipe redis.Pipeliner) error {
			return pipe.Set(background, "{p}b", 2*value, 0).Err()
		})
		return err
	}, "{p}b"))
	expect(client.Get(background, "{p}b").Val(), 120)
}

func count(client redis.UniversalClient) {
	for number := 1; ; number++ {
		key := fmt.Sprintf("count/%s/%d", os.Getenv("RUN"), number)
		if err := client.Set(background, key, "x", 0).Err(); err != nil {
			fmt.Println("call", number, "error", err)
		} else {
			fmt.Println("call", number, "ok")
		}
		if _, err := os.Stat(os.Getenv("STOP")); err == nil && number >= 200 {
			return
		}
		time.Sleep(40 * time.Millisecond)
	}
}

func main() {
	name, phase, servers := os.Args[1], os.Args[2], strings.Split(os.Args[3], ",")
	client := connect(name, servers, os.Args[4:])
	if phase == "use" {
		use(client)
	} else {
		count(client)
	}
}
