# Functions that install the libraries of the tests' Java and Go programs; to be sourced after scripts/test-env.sh.

# Tells whether $CNOSDB_JARS/NAME holds the libraries of a POM: `has_jars NAME POM`.
has_jars() {
  cmp -s "$2" "$CNOSDB_JARS/$1/pom.xml"
}

# Downloads the libraries of a POM into $CNOSDB_JARS/NAME, unless they are there: `install_jars NAME POM`.
install_jars() {
  local folder=$CNOSDB_JARS/$1
  has_jars "$@" && return
  rm -rf "$folder"
  mkdir -p "$folder"
  MAVEN_OPTS=-XX:TieredStopAtLevel=1 mvn --batch-mode --quiet --strict-checksums --file "$2" \
    org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies -DoutputDirectory="$folder"
  # Last, so that an interrupted run leaves nothing that looks complete.
  cp "$2" "$folder/pom.xml"
}

# Prints a digest of the sources of tests/drivers in one language.
drivers_digest() {
  cat tests/drivers/"$1"/* | sha256sum
}

# Tells whether the programs of tests/drivers in one language are compiled from their present sources.
has_drivers() {
  [ "$(cat "$CNOSDB_DRIVERS/$1.digest" 2>/dev/null)" = "$(drivers_digest "$1")" ]
}

# Compiles the Java programs of tests/drivers. A warning is an error.
build_java_drivers() {
  has_drivers java && has_jars drivers tests/drivers/java/pom.xml && return
  install_jars drivers tests/drivers/java/pom.xml
  rm -rf "$CNOSDB_DRIVERS"/java{,.digest}
  mkdir -p "$CNOSDB_DRIVERS/java"
  # The two exceptions are about the libraries' own manifests and annotations.
  javac -J-XX:TieredStopAtLevel=1 --release 25 -Xlint:all,-path,-classfile -Werror -proc:none \
    -cp "$CNOSDB_JARS/drivers/*" -d "$CNOSDB_DRIVERS/java" tests/drivers/java/*.java
  drivers_digest java >"$CNOSDB_DRIVERS/java.digest"
}

# Tells whether Go is installed, and has or can fetch the toolchain that go.mod names.
has_go() {
  command -v go >/dev/null && (cd tests/drivers/go && go list -m >/dev/null 2>&1)
}

# Compiles the Go program of tests/drivers. go.sum pins its modules.
build_go_drivers() {
  has_drivers go && return
  mkdir -p "$CNOSDB_DRIVERS"
  (cd tests/drivers/go && CGO_ENABLED=0 go build -buildvcs=false -o "$CNOSDB_DRIVERS/go" .)
  drivers_digest go >"$CNOSDB_DRIVERS/go.digest"
}
