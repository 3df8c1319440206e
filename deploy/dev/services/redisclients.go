package services

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

// These jars serve only the tests of the Redis gateway, so Fetch leaves them out.
const (
	redissonJars jarSet = "redisson"
	springJars   jarSet = "spring"
)

// RedissonProgram compiles a Java source file against Redisson into dir, and returns the command that runs it.
// The file must have the name of its main class, which is in no package.
func RedissonProgram(ctx context.Context, dir, source string) ([]string, error) {
	return redissonJars.program(ctx, dir, source)
}

// SpringProgram is RedissonProgram for Spring Boot with Spring MVC, Spring Security and Spring Session Data Redis.
func SpringProgram(ctx context.Context, dir, source string) ([]string, error) {
	return springJars.program(ctx, dir, source)
}

func (s jarSet) program(ctx context.Context, dir, source string) ([]string, error) {
	java, jars, err := s.withJava(ctx)
	if err != nil {
		return nil, err
	}
	const quick = "-XX:TieredStopAtLevel=1"
	compile := exec.CommandContext(ctx, java, quick, "-m", "jdk.compiler/com.sun.tools.javac.Main",
		"-Xlint:all", "-Werror", "-d", dir, "-cp", jars.classPath(), source)
	if _, err := output(compile); err != nil {
		return nil, fmt.Errorf("compile, which needs a JDK: %w", err)
	}
	class := strings.TrimSuffix(filepath.Base(source), ".java")
	return []string{java, quick, "-Xmx512m", "-XX:+UseSerialGC", "--enable-native-access=ALL-UNNAMED", "-cp", jars.classPath(dir), class}, nil
}
