package services

import (
	"context"
	"fmt"

	"github.com/pegasuskv/pegasus/internal/testenv/jars"
)

// FlinkJVM returns the command of a JVM with Flink SQL and its Kafka connector, up to its main class.
func FlinkJVM(ctx context.Context) ([]string, error) { return consumerJVM(ctx, jars.Flink) }

// ConnectJVM returns the command of a JVM with Kafka Connect, up to its main class, and a plugin.path
// with Debezium's JDBC sink for PostgreSQL.
func ConnectJVM(ctx context.Context) (jvm []string, pluginPath string, err error) {
	plugin, err := jars.JDBCSink.Fetch(ctx)
	if err != nil {
		return nil, "", fmt.Errorf("the plugin of Kafka Connect: %w", err)
	}
	jvm, err = consumerJVM(ctx, jars.Connect)
	return jvm, plugin.Dir, err
}

func consumerJVM(ctx context.Context, set jars.Set) ([]string, error) {
	java, cached, err := set.WithJava(ctx)
	return []string{
		java, "-Xmx1g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", cached.ClassPath(),
	}, err
}
