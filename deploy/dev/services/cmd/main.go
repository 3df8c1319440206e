// Command cmd starts and stops the services that developers use: `make services-up` and `make services-down` run it.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

const usage = `usage: services [flags] fetch | up | down

  fetch  bring the jars of Kafka and Hadoop into the cache
  up     start a Kafka and an HDFS, wait until they answer, print their addresses
  down   end them

flags:
`

func main() { harness.Main(run) }

func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	flags := flag.NewFlagSet("services", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.Usage = func() { fmt.Fprint(stderr, usage); flags.PrintDefaults() }
	dir := flags.String("dir", ".run/services", "folder for data, logs and "+services.AddressFile+"; emptied by up")
	brokers := flags.Int("brokers", 1, "Kafka brokers: 0, 1 or 3")
	secure := flags.Bool("secure", false, "let Kafka listen with TLS and SASL too")
	dataNodes := flags.Int("datanodes", 1, "HDFS DataNodes; 0 for no HDFS")
	s3 := flags.Bool("s3", false, "start a MinIO too, which make release-tools installs")
	limit := flags.Duration("wait", 10*time.Minute, "give up after this long")
	if err := flags.Parse(args); err != nil {
		return 2
	}
	if flags.NArg() != 1 {
		flags.Usage()
		return 2
	}
	ctx, cancel := context.WithTimeout(ctx, *limit)
	defer cancel()
	var lines []string
	var err error
	switch flags.Arg(0) {
	case "fetch":
		err = services.Fetch(ctx)
	case "up":
		lines, err = services.Up(ctx, *dir, services.UpOptions{Brokers: *brokers, Secure: *secure, DataNodes: *dataNodes, S3: *s3})
		lines = append(lines, "", "the lines above are in "+filepath.Join(*dir, services.AddressFile))
	case "down":
		lines, err = services.Down(ctx, *dir)
		lines = append(lines, fmt.Sprintf("%d ended", len(lines)))
	default:
		fmt.Fprintf(stderr, "unknown command %q\n", flags.Arg(0))
		flags.Usage()
		return 2
	}
	if err != nil {
		fmt.Fprintln(stderr, "services:", err)
		return 1
	}
	fmt.Fprintln(stdout, strings.Join(lines, "\n"))
	return 0
}
