# The commands of the labs: thin wrappers around `cargo lab`. `make help-all` lists them.
#
# That text is also the table of commands: a command takes the options that its entry shows, and
# the checks at the end of this file refuse anything else. So a new command or option begins there.

comma := ,
space := $(subst x, ,x)

# $(call quote,text): the text as one word for the shell, with a leading `~/` expanded, which zsh
# does not do in `OUT=~/labs`. $(call given,option,value): the option, or nothing without a value.
home = $(if $(filter ~/%,$(firstword $(1))),$(subst ^~,$(HOME),^$(1)),$(1))
quote = '$(subst ','\'',$(call home,$(1)))'
given = $(if $(2),--$(1) $(call quote,$(2)))
lower = $(shell printf %s $(call quote,$(1)) | LC_ALL=C tr A-Z_ a-z-)
lab = cargo lab $(1)
staff = cargo run --package staff -- $(1)
lab-explore = cargo run --package lab-explore -- $(1)

is-yes = $(if $($(1)),$(filter-out no n false off 0,$(call lower,$($(1)))))

nodigits = $(subst 0,,$(subst 1,,$(subst 2,,$(subst 3,,$(subst 4,,$(subst 5,,$(subst 6,,$(subst 7,,$(subst 8,,$(subst 9,,$(1)))))))))))
NUMBERS := FIRST JOBS MINUTES PORT PARTS SERVERS ELECTIONS COMMANDS CRASHES SNAPSHOTS HEARTBEATS \
  CHANGES LEARNERS TRANSFERS EMPTIED STATES
PROFILES = release pgo $(shell sed -n 's/^\[profile\.\([^].]*\)\].*/\1/p' Cargo.toml)

# An option may also come from the environment, as in `SEEDS=20 make test-4c`. But other programs
# export the same names, so such a value is ignored if it cannot be meant for us. For example, WSL
# sets NAME to the name of the host. $(call foreign,NAME,condition) ignores NAME if the condition
# is not empty.
foreign = $(if $(and $(filter environment,$(origin $(1))),$(2)),$(eval $(1) :=))
$(foreach n,$(NUMBERS) CPU WIDTH,$(call foreign,$(n),$(call nodigits,$(subst .,,$($(n))))))
$(call foreign,BACKEND,$(filter-out sim threads,$(BACKEND)))
$(call foreign,PROFILE,$(if $(PROFILE),$(filter-out $(PROFILES),$(PROFILE))))
$(call foreign,TEST,$(filter 0 1 true false yes no,$(TEST)))
$(call foreign,VERBOSE,$(filter-out yes,$(VERBOSE)))
$(call foreign,NAME,$(if $(NAME),$(shell [ $(call quote,$(NAME)) = "$$(uname -n)" ] && echo host)))

# Wrong values are found here, before anything is built.
number = $(if $(call nodigits,$($(1))),$(error $(1) must be a whole number, not "$($(1))"))
$(foreach n,SEED SEEDS $(NUMBERS),$(call number,$(n)))
ifneq ($(filter 0 00 000,$(SEEDS)),)
$(error SEEDS must be at least 1, not $(SEEDS))
endif
ifneq ($(filter-out sim threads,$(BACKEND)),)
$(error BACKEND must be sim or threads, not "$(BACKEND)")
endif

LAB_PARTS := 1 2 3a 3b 3c 3d 4a 4b 4c 5a 5b 5c kv3a kv3b kvlimit1 nemesis
SERVICES := $(notdir $(patsubst %/Cargo.toml,%,$(wildcard services/*/Cargo.toml)))
CRATES := labgob labgob-json labrt labrt-tests events kvapi labrpc labrpc-tests porcupine-checker porcupine-core raft-core raft-explore raft raftcheck rsm mapreduce kvsrv kvraft shardkv view runner tester service-tester lab lab-start lab-explore experiments shared-features handout staff wal wire grpc daemon kvd rig compat frozen_service frozen_tally $(SERVICES)
INTERNAL_CRATES := labrt-tests labrpc-tests lab-start shared-features frozen_service frozen_tally
# Whole labs, and the names as MIT writes them.
OTHER_NAMES := 3 4 5 kv3 3A 3B 3C 3D 4A 4B 4C 5A 5B 5C

define HELP
Start here
  make test-4c       test the key/value service with snapshots (lab 4C)
  make example       put a value, crash the leader, and get the value from the next one
  make play          crash servers with the mouse and watch Raft react, in a browser
  make experiment    NAME=stale-read: watch a wrong design from the book fail
  make handout       OUT=../my-labs: write the labs without the solutions, to solve them yourself
  make new-service   NAME=votes: create a replicated service of your own
  make book          build the documentation as a searchable site (needs Python and mdBook)

Test; each command takes SEED=n, SEEDS=n, BACKEND=threads and TEST=name
  make test-PART     one part of a lab: 1, 2, 3a to 3d, 4a to 4c, 5a to 5c, kv3a or kv3b
  make test-labs     the crates of the course, the runtime and all labs
  make test          all crates, including the real servers and the tools for staff

Track down a failure (docs/testing/run-tests.md)
  make log           print the last run, with one column for each server
  make replay        LAB=4c TEST=name SEED=n: repeat one run, and save its timeline
  make sweep         LAB=4c SEEDS=1000: run many seeds, and group the failures by cause

make help-all lists every command with its options.
endef

for-tests := TEST=name SEED=n SEEDS=n BACKEND=threads PROFILE=dev VERBOSE=yes

define HELP_ALL
Learn (docs/README.md)
  make help            list the most useful commands
  make help-all        print this list
  make example         run three key/value servers, and crash their leader (kvraft/examples)
  make book            build docs/ as a searchable site in target/book (needs Python and mdBook)
                       EDITION=students (without the solutions, in target/book-students)
  make experiment      run a wrong design from the book, or list them all
                       NAME=stale-read
  make play            break a cluster with the mouse, in a browser (docs/testing/playground.md)
                       LAB=4c TEST=name PROFILE=dev PORT=7400 BUG=commits-earlier-terms
Tests (docs/testing/run-tests.md)
  make test-PART       a part (4c), a lab (4), a range (3a-4c), a list (3a,kv3a) or a crate
                       $(for-tests)
    1                  MapReduce
    2                  a key/value server and a lock
    3a 3b 3c 3d        Raft: leader election, log replication, persistence, snapshots
    4a 4b 4c           replicated state machine, key/value service, snapshots for both
    5a 5b 5c           sharded service: joins and leaves, crashes, several controllers
    kv3a kv3b          Put/Append/Get service of 2018 to 2021, without and with snapshots
    kvlimit1           the same service with maxraftstate 1: a snapshot after every command
    nemesis            Raft and the services under random faults (docs/testing/faults.md)
    crates             $(filter-out $(INTERNAL_CRATES),$(CRATES))
  make test-labs       the crates of the course, the runtime and all labs, but no real servers
                       $(for-tests)
  make test            all crates, or one part, without the endurance tests
                       LAB=4c $(for-tests)
  make raft1           as in the course; also mr, kvsrv1, lock1, rsm1, kvraft1 and shardkv
                       RUN="-run 3A" $(for-tests)
Runs (docs/testing/run-tests.md)
  make sweep           run tests under many seeds, and group the failures by cause
                       LAB=4c TEST=name SEEDS=1000 FIRST=1 (or SEED=1) BACKEND=threads JOBS=n
                       PROFILE=pgo MINUTES=n JSON=file PART=2/8 FOLDER=runs PARTS=64
  make merge           combine the reports of sweeps, from files or from a folder
                       REPORTS="a.json b.json" JSON=file
  make hunt            run known failures again, then new seeds until the time is up
                       LAB=3a-4c TEST=name PROFILE=pgo MINUTES=60 FIRST=seed JOBS=n
                       FILE=seeds.jsonl CANARY=no
  make replay          repeat one run, and save its files
                       LAB=4c TEST=name SEED=n PROFILE=dev EXPECT=hash SCHEDULE=file
  make log             print the last run, or another one, in columns
                       LAB=4c TEST=name SEED=n PROFILE=dev FILE=trace.jsonl NODES=S0,S2 WIDTH=n
                       TOPICS=election,append,snapshot,rpc,kv,fault FROM=1.2 TO=1.7 (seconds)
  make determinism     check that the same seed always gives the same run
                       LAB=3a-4c TEST=name SEEDS=3 FIRST=1 (or SEED=1) JOBS=n PROFILE=plain
                       OTHER_PROFILE=release
  make explore         check every run of a small Raft group
                       SERVERS=3 ELECTIONS=2 COMMANDS=1 CRASHES=1 SNAPSHOTS=0 HEARTBEATS=0
                       CHANGES=0 LEARNERS=0 TRANSFERS=0 EMPTIED=0 RULES=all STATES=10000000
A real cluster (docs/servers/operate.md)
  make cluster         start three servers on this machine, for redis-cli, curl, etcdctl and kv
                       PROFILE=release
  make torture         test real processes under kill -9, pauses and cut links
                       MINUTES=10
  make compare         measure kvd, etcd and Redis on the same disk
                       CLIENTS="1 16 64" SECONDS=5 PROFILE=release
A service of your own (docs/services/tutorial.md)
  make new-service     create a replicated service with tests
                       NAME=votes TIMED=yes
Your own solution (docs/labs/overview.md)
  make handout         write the labs without the solutions
                       OUT=../my-labs TRACK=rules LABS=4 SOLVED=2-3
  make test-solutions  run labs 3 to 5 on the code in solutions/
                       LAB=4c $(for-tests)
  make test-foreign    run the tests of lab 3 on other Rafts (tester/raftcheck/foreign/README.md)
                       ADAPTER=my_raft.rs TEST=name SEEDS=n
A class (docs/teaching/grading.md)
  make grade           grade submissions
                       POINTS=grade.toml SECRET=@key SUBMISSION="a b.zip" OUT=results JOBS=n
                       CSV=file
This repository (CONTRIBUTING.md)
  make check           format, lints, docs, licences and tests: must pass before a change lands
                       $(for-tests)
  make fmt             check only the format
  make clippy          check only the lints
  make doc             build the API reference, and check its links
  make deny            check only the licences and sources of the dependencies
  make check-pins      check that the handout rules, planted bugs and excerpts still fit the code
  make test-endurance  run the tests that take minutes, which `make test` leaves out
  make handout-check   build the handout of each part, and test the solutions
                       TRACK=rules LABS=3a-3d SEEDS=n
  make gallery         plant known bugs, and print which ones the tests catch
                       BUG=name SEEDS=n CPU=seconds INSIDE=no WRITE=yes REPORTS=first JOBS=n
  make check-experiments  check that each experiment fails as the book says
  make experiment-pages   write the pages of the experiments, for the book
  make check-marks     check that the tests still reach the cases for which they exist
                       SEEDS=20 JOBS=n
  make bench           run the benchmarks (maintenance/benches/README.md)
                       SEEDS=n
  make bench-labs      measure the cost of a simulated RPC, and add it to the history if asked
                       LAB=4c PROFILE=dev INSTRUCTIONS=no RECORD=yes
  make record          regenerate recorded test output, and the generated parts of the docs
  make dist            archive the programs and all sources, for machines without a registry
                       PROFILE=release
endef

# Each entry of the table as one word: `merge|combine|the|…|JSON=file|`.
help-entries := $(subst |@, ,$(subst $(space),|,\
  $(strip $(subst $(space) make ,$(space)@,$(HELP_ALL)))))
names-in = $(foreach word,$(subst |, ,$(1)),\
  $(if $(findstring =,$(word)),$(firstword $(subst =, ,$(word)))))
# $(call entry,test-4c): the entry of a command; empty if there is no such command.
entry = $(or $(filter $(1)|%,$(help-entries)),\
  $(if $(filter test-%,$(1)),$(filter test-PART|%,$(help-entries))),\
  $(if $(filter $(1),$(COURSE_TARGETS)),$(filter raft1|%,$(help-entries))))
takes = $(strip $(call names-in,$(call entry,$(1))))

# $(call options,NAMES): the options of this command as the programs take them, such as
# `--other-profile 'release'`. The recipe handles those in NAMES itself.
options = $(foreach name,$(filter-out $(1),$(call takes,$@)),\
  $(if $($(name)),$(call given,$(call lower,$(name)),$($(name)))))
test-options = $(call options,LAB RUN VERBOSE) $(if $(call is-yes,VERBOSE),--verbose)
first-seed = $(call given,first,$(or $(FIRST),$(SEED)))

.PHONY: handout handout-check record
.PHONY: cluster torture compare sweep hunt merge replay log determinism explore
.PHONY: help help-all test check fmt clippy doc deny bench
.PHONY: $(addprefix test-,$(LAB_PARTS) $(CRATES))

help:
	@:$(info $(HELP))

help-all:
	@:$(info $(HELP_ALL))

# Some tests start cargo themselves. With LAB_BUILD, they reuse the crates of this build.
test:
	@$(if $(part-to-test),,LAB_BUILD=workspace) $(call lab,test $(part-to-test) $(test-options))

# A LAB from the environment or from a calling make may be meant for other commands, and must not
# reduce the test of everything.
part-to-test = $(if $(and $(LAB),$(filter test,$(MAKECMDGOALS)),\
  $(or $(named-parts),$(and $(is-typed),$(filter LAB,$(typed-names))))),$(call quote,$(LAB)))

# One test of kv3b takes as long as all of kv3a: asked for together, the two run as one part and
# share the processors.
ifeq ($(words $(sort $(filter test-kv3a test-kv3b,$(MAKECMDGOALS)))),2)
test-kv3a:
	@$(call lab,test kv3a$(comma)kv3b $(test-options))
test-kv3b: test-kv3a ;
run-together := kv3a kv3b
endif

# Most tests of labrt and labrpc are packages of their own.
also-labrt := ,labrt-tests
also-labrpc := ,labrpc-tests

# The usual names have rules of their own, which a shell can complete.
.PHONY: test-labs $(addprefix test-,$(OTHER_NAMES))
usual-names := $(filter-out $(run-together),$(LAB_PARTS)) $(OTHER_NAMES) $(CRATES) labs
$(addprefix test-,$(usual-names)): test-%:
	@$(call lab,test $*$(also-$*) $(test-options))

test-%:
	@$(call lab,test $* $(test-options))

# The targets of the course's Makefile of 2026. RUN="-run 3A" selects a part or a test.
COURSE_TARGETS := mr kvsrv1 lock1 raft1 rsm1 kvraft1 shardkv
course-mr := 1
course-kvsrv1 := 2
course-lock1 := 2
course-raft1 := 3
course-rsm1 := 4a
course-kvraft1 := 4b,4c
course-shardkv := 5
run-words := $(subst ",,$(subst ',,$(patsubst -run=%,%,$(filter-out -run,$(RUN)))))
run-word = $(lastword $(filter-out -%,$(run-words)))
run-part = $(if $(call are-parts,$(run-word)),$(run-word))
run-test = $(if $(run-part),,$(run-word))
.PHONY: $(COURSE_TARGETS)
$(COURSE_TARGETS):
	@$(call lab,test $(or $(run-part),$(course-$@)) \
	  $(if $(TEST),,$(call given,test,$(run-test))) $(test-options))

.PHONY: test-foreign
test-foreign:
	@tester/raftcheck/foreign/test.py $(call options,ADAPTER) \
	  $(if $(ADAPTER),$(call quote,$(ADAPTER)))

# The tests that `make test` leaves out (docs/testing/run-tests.md). Those of the checker and kvd's
# test of memory need an optimised build.
.PHONY: test-endurance
test-endurance:
	@LAB_BUILD=workspace $(call lab,test --endurance \
	  $(subst $(space),$(comma),$(filter-out porcupine-checker,$(CRATES))))
	PORCUPINE_CASES=20000 cargo test --quiet --profile dev --package porcupine-checker \
	  --no-default-features --test check -- --include-ignored
	cargo test --profile dev --test endurance

# The former name of the crate.
.PHONY: test-porcupine
test-porcupine: test-porcupine-checker

sweep:
	@$(call lab,sweep $(call options,FIRST SEED) $(first-seed))

hunt replay log:
	@$(call lab,$@ $(call options))

merge:
	@$(call lab,merge $(REPORTS) $(call options,REPORTS))

.PHONY: play
play:
	@$(if $(BUG),$(call staff,gallery $(call given,bug,$(BUG)) --play $(or $(PORT),7400)),\
	  $(call lab,play $(call options)))

determinism:
	@$(call lab,determinism --lab $(call quote,$(or $(LAB),3a-4c)) --seeds $(or $(SEEDS),3) \
	  $(call options,LAB SEEDS FIRST SEED) $(first-seed))

cluster:
	@cluster/local.sh

compare:
	@cluster/compare.sh $(call quote,$(or $(CLIENTS),1 16 64)) $(call quote,$(or $(SECONDS),5))

torture:
	CLUSTER_MINUTES=$(or $(MINUTES),10) cargo test --profile dev --package kvd --test cluster \
	  acknowledged_writes_survive_every_fault -- --nocapture

explore:
	@$(call lab-explore,$(call options))

# In the profile of the tests, it reuses the build of `make test-4c`.
.PHONY: example
example:
	@cargo run --profile test --package kvraft --example three_servers

.PHONY: gallery
gallery:
	@$(call staff,gallery $(call options))

.PHONY: experiment experiment-pages check-experiments
experiment:
	@cargo run --package experiments -- $(if $(NAME),$(call quote,$(NAME)))

experiment-pages:
	@cargo run --package experiments -- --pages

check-experiments:
	@cargo run --package experiments -- --check

.PHONY: check-marks
check-marks:
	@$(call staff,check-marks $(call options))

handout:
	@cargo handout $(call options)

# solutions/ holds only the files that a student writes, so the tests run in a handout, which has a
# build folder of its own.
.PHONY: test-solutions
test-solutions:
	@cargo run --quiet --profile test --package handout -- --model-solutions
	@cd target/solutions && unset CARGO_TARGET_DIR && \
	  $(call lab,test $(call quote,$(or $(LAB),3a-kv3b)) $(test-options))

.PHONY: grade
grade:
	@$(call staff,grade $(call options,SUBMISSION) --submission $(SUBMISSION))

handout-check:
	@$(call staff,handout --check $(call options))

# Archives for machines without a registry, in target/dist.
.PHONY: dist
dist:
	@scripts/dist target/dist $(PROFILE)

.PHONY: new-service
new-service:
	@$(call lab,new-service $(call quote,$(NAME)) $(if $(call is-yes,TIMED),--timed))

check: fmt clippy check-pins doc deny test

fmt:
	cargo fmt --all --check

# Programs of earlier releases stay as they are, whatever clippy has learnt since.
clippy:
	cargo clippy --workspace --exclude compat --exclude frozen_service --exclude frozen_tally \
	  --all-targets --test endurance --test cluster -- -D warnings

# Internal crates have `doc = false`, which `--lib` overrides. Their pages are written only to check
# their links, so they go elsewhere. The frozen services' manifests cannot be edited.
#
# Rustdoc links to another crate only if that crate's folder exists, and cargo deletes a folder
# while it writes it. So we create the folders first, and document one crate at a time.
UNDOCUMENTED := benches grpc handout kvd lab lab-start rig runner shared-features staff view
target-dir = $(or $(CARGO_TARGET_DIR),target)
doc: export RUSTDOCFLAGS = -D warnings
doc:
	CARGO_BUILD_BUILD_DIR="$(target-dir)" cargo doc --target-dir "$(target-dir)/internal" \
	  --no-deps --lib $(addprefix -p ,$(UNDOCUMENTED))
	@mkdir -p $(foreach crate,$(filter-out $(UNDOCUMENTED) $(INTERNAL_CRATES),$(CRATES)),\
	  "$(target-dir)/doc/$(subst -,_,$(crate))")
	cargo doc --workspace --exclude frozen_service --exclude frozen_tally --no-deps --jobs 1
	@echo "To read it, start at $(target-dir)/doc/rsm/index.html"

# What quotes or calls private code: cuts, planted bugs, frozen solutions and the book's excerpts.
.PHONY: check-pins
check-pins:
	@status=0; $(call staff,check-pins) || status=1; \
	if command -v python3 >/dev/null; then scripts/book.py check --no-build || status=1; \
	else echo "python3 is not installed: the excerpts in the documents are not checked"; fi; \
	exit $$status

# deny.toml has the rules.
deny:
	@if command -v cargo-deny >/dev/null; then cargo deny check licenses bans sources; \
	else echo "cargo-deny is not installed: licences, bans and sources are not checked"; fi

# Scenarios of raft-core; columns, page, reports, summaries of sweeps, the course's test lines.
# The tests of lab also write docs/reference/commands.md.
# The Markdown pages come last, because they quote some of these files.
record:
	UPDATE_GOLDENFILES=1 cargo test --quiet -p raft-core --test scenarios
	UPDATE_GOLDENFILES=1 cargo test --quiet -p kvraft --test lab play::figure
	UPDATE_GOLDENFILES=1 cargo test --quiet -p view --test view recorded
	UPDATE_GOLDENFILES=1 cargo test --quiet -p runner -p tester -p lab \
	  --test runner --test kit --test command -- as_recorded
	scripts/book.py record
	cargo run --quiet --package experiments -- --readme
	git diff --stat

.PHONY: book
book:
	@scripts/book.py build $(call options)

bench:
	cargo bench -p benches

.PHONY: bench-labs
bench-labs:
	@$(call staff,bench $(call options) --history maintenance/benches/labs.jsonl)

# The checks of the command line. Make itself accepts any variable, and would notice an unknown
# command only after it has run the commands before it.

# A calling make passes on its own variables, and a Makefile that includes this one has its own
# commands. Neither is a mistake, so there we only warn.
is-typed := $(and $(filter 0,$(MAKELEVEL)),$(filter 1,$(words $(MAKEFILE_LIST))))
refuse = $(if $(is-typed),$(error $(1)),$(warning $(1)))
typed-names := $(foreach name,$(.VARIABLES),\
  $(if $(filter command,$(origin $(name))),$(if $(value $(name)),$(name))))

# are-parts: whether a text consists of parts, like `3a-3c,KV3A`. are-tests also accepts crates.
only = $(and $(strip $(2)),$(if $(filter-out $(1),$(2)),,yes))
are-parts = $(call only,$(LAB_PARTS) $(OTHER_NAMES) all,\
  $(subst -, ,$(subst $(comma), ,$(call lower,$(1)))))
are-tests = $(or $(call only,$(CRATES) porcupine labs,$(subst $(comma), ,$(1))),\
  $(call are-parts,$(1)))

known-goals := $(foreach goal,$(MAKECMDGOALS),$(if $(call entry,$(goal)),$(goal)))
other-words := $(filter-out $(known-goals),$(MAKECMDGOALS))
taken-names := $(strip $(foreach goal,$(known-goals),$(call takes,$(goal))))
takes-text = $(strip $(foreach goal,$(known-goals),\
  `make $(goal)` takes $(or $(call takes,$(goal)),no options);) see `make help-all`)

# `make test 4c` and `make sweep 4c`, as with `cargo lab`.
ifneq ($(and $(filter LAB,$(taken-names)),$(if $(filter LAB,$(typed-names)),,free)),)
named-parts := $(strip $(foreach word,$(other-words),$(if $(call are-tests,$(word)),$(word))))
endif
ifneq ($(named-parts),)
override LAB := $(subst $(space),$(comma),$(named-parts))
.PHONY: $(named-parts)
$(named-parts):
	@:
endif

meant-test = $(if $(call are-tests,$(1)),to test it$(comma) use `make test-$(1)`,$(takes-text))
$(foreach word,$(filter-out $(named-parts),$(other-words)),$(call refuse,there is no command \
  "$(word)": $(call meant-test,$(patsubst test%,%,$(word)))))

has-own-entry = $(filter $(1)|%,$(filter-out test-PART|%,$(help-entries)))
$(foreach goal,$(filter test-%,$(known-goals)),\
  $(if $(or $(call has-own-entry,$(goal)),$(call are-tests,$(goal:test-%=%))),,\
  $(call refuse,there is no part or crate "$(goal:test-%=%)": take one of $(LAB_PARTS)$(comma) \
  a range$(comma) or a crate from `make help-all`)))

# An option that the commands do not take is refused, unless they do what was meant without it.
harmless = JOBS=% PROFILE=% VERBOSE=% EXPECT=% BACKEND=sim $(patsubst test-%,LAB=%,$(known-goals))
not-taken = $(if $(or $(if $(taken-names),,yes),$(filter $(harmless),$(1)=$($(1)))),\
  $(warning $(1)=$($(1)) has no effect: $(takes-text)),\
  $(call refuse,$(1)=$($(1)) does not apply: $(takes-text)))

# Any other variable reaches the programs in their environment, as RUST_LOG=debug does. It is
# refused only if it looks like an option in lower case, or in the singular or plural.
all-options := $(sort $(call names-in,$(help-entries)))
for-programs := LAB_% RUST% CARGO% CLUSTER_% KVD_% PORCUPINE_% UPDATE_GOLDENFILES NO_COLOR
upper = $(shell printf %s $(call quote,$(1)) | LC_ALL=C tr a-z- A-Z_)
near = $(firstword $(filter $(1),$(2)) $(filter $(1)S $(1:S=),$(2)))
unknown = $(if $(2),$(call refuse,there is no option $(1): use $(2)=$($(1))),\
  $(warning $(1) is not an option$(comma) so it only sets an environment variable))

$(foreach name,$(filter-out $(taken-names) $(for-programs),$(typed-names)),\
  $(if $(filter $(name),$(all-options)),$(call not-taken,$(name)),\
  $(call unknown,$(name),$(call near,$(call upper,$(name)),$(taken-names)))))

# Options that a command takes, but not in this combination. $(call replaces,A,B C) warns of B and C
# if A is given.
replaces = $(foreach name,$(if $($(1)),$(filter $(2),$(typed-names))),\
  $(warning $(name)=$($(name)) has no effect together with $(1)))
$(if $(filter sweep determinism,$(known-goals)),$(call replaces,FIRST,SEED))
$(if $(and $(filter test,$(known-goals)),$(filter LAB,$(typed-names)),$(if $(is-typed),,yes)),\
  $(warning LAB=$(LAB) may belong to the calling make$(comma) so `make test` tests all crates))
$(if $(filter play,$(known-goals)),$(call replaces,BUG,LAB TEST PROFILE))
ifneq ($(filter $(COURSE_TARGETS),$(known-goals)),)
$(if $(run-test),$(call replaces,TEST,RUN))
$(foreach word,$(filter-out $(run-word),$(run-words)),$(warning $(word) in RUN has no effect))
endif
