# How .ci/run runs its stages: time limits, logs, measurements and the summary.

readonly LOGS=bin/ci
readonly RESULTS=$LOGS/results

# has PROGRAM... succeeds if one of the programs is installed.
has() { command -v "$@" >/dev/null; }

# is_in WORD LIST... succeeds if the list has the word.
is_in() { [[ " ${*:2} " == *" $1 "* ]]; }

# can_install succeeds as root on Debian.
can_install() { ((EUID == 0)) && has apt-get; }

# apt_install PACKAGE... installs Debian packages. It needs root, and never removes
# a package, such as a Node.js from another source.
apt_install() {
  can_install || return 1

  timeout 120 apt-get update -qq || true # the lists on disk may do
  DEBIAN_FRONTEND=noninteractive timeout 600 apt-get install -qq --no-remove --no-install-recommends "$@"
}

# yield_cpu lets this shell and its children run only while no other process wants a core.
yield_cpu() {
  if has chrt; then
    chrt --idle --pid 0 $$
  else
    renice -n 19 -p $$ >/dev/null
  fi
}

record() { printf '%-5s %s %s\n' "$@" | tee -a "$RESULTS"; }

skip() { record skip "$1" "($2)"; }

has_failed() { grep -q '^FAIL' "$RESULTS"; }

# measured NAME COMMAND... runs a command, and then writes the CPU time of this shell and its children for cpu_seconds.
measured() {
  TIMES_FILE=$PWD/$LOGS/$1.times
  trap 'times >"$TIMES_FILE"' EXIT
  "${@:2}"
}

# cpu_seconds NAME prints the CPU time of a step. It lacks the work of the Docker engine and of processes that outlived their parent.
cpu_seconds() {
  awk '{for (k = 1; k <= NF; k++) {split($k, part, "m"); sum += 60 * part[1] + part[2]}} END {printf "%d", sum}' "$LOGS/$1.times"
}

# step NAME COMMAND... runs one step and records how it ended. A step that hangs is stopped.
step() {
  local name=$1 limit=${STEP_SECONDS:-1800} begin=$SECONDS status=0 pid
  if [[ $TIER == nightly ]]; then
    name=nightly-$name
    limit=${STEP_SECONDS:-86400}
  fi
  echo "start $name"
  : >"$LOGS/$name.times" # a step that is killed writes none

  # The step runs in a child of its own, so that "set -e" holds inside it.
  timeout --kill-after=20 "$limit" "$BASH" .ci/run --call measured "$name" "${@:2}" >"$LOGS/$name.log" 2>&1 &
  pid=$!
  wait "$pid" || status=$?

  local took
  took="$((SECONDS - begin)) s, $(cpu_seconds "$name") s of CPU"
  if ((status == 0)); then
    record ok "$name" "($took)"
  else
    record FAIL "$name" "($took, status $status)"
  fi
}

# print_stages ROW prints the stages of a row of nightly_parts.
print_stages() {
  if (($2 == 1)); then
    echo "nightly-$1"
  else
    seq -f "nightly-$1-%g" "$2"
  fi
}

install_for_row() { install_for "$3"; }

run_row() { "${@:5}"; }

# with_row STAGE FUNCTION calls a function with the row of a nightly stage, such as nightly-sim-seeds-3.
with_row() {
  local wanted=${1%-[0-9]*} action=$2
  export PART=${1#nightly-} SLICE=${1##*-}

  if_wanted() { [[ nightly-$1 != "$wanted" ]] || "$action" "$@"; }
  nightly_parts if_wanted
}

# run_stage STAGE calls the stage's function, or the command of a nightly part.
run_stage() {
  local begin=$SECONDS budget
  if [[ $1 == nightly-* ]]; then
    with_row "$1" run_row
  else
    "stage_$1"
  fi

  budget=$(budget_of "$1")
  if [[ -n $budget ]] && ((SECONDS - begin > budget)); then
    record over "$1" "(the stage took $((SECONDS - begin)) s, and its budget is $budget s)"
  fi
}

# start_stage STAGE starts a stage in the background. Its process is then in $!.
start_stage() {
  export TIER=ci
  if [[ $1 == nightly-* ]]; then
    TIER=nightly
  fi
  prepare_for "$1"
  "$BASH" .ci/run --call run_stage "$1" &
}

await_stage() { wait "$2" || record FAIL "$1" "(the stage broke off)"; }

# run_stages STAGE... runs stages in their usual order. A name without its number stands for all its slices.
run_stages() {
  local stage linter=
  if is_in lint "$@"; then
    start_stage lint
    linter=$!
  fi

  for stage in "${STAGES[@]}" "${NIGHTLY[@]}"; do
    if [[ $stage != lint ]] && { is_in "$stage" "$@" || is_in "${stage%-[0-9]*}" "$@"; }; then
      start_stage "$stage"
      await_stage "$stage" $!
    fi
  done

  if [[ -n $linter ]]; then
    await_stage lint "$linter"
  fi
}

# check_programs fails a run that could install programs, and still skipped a step or a test for want of one. It does not install Docker.
check_programs() {
  local skips
  if can_install && skips=$(grep -hE '^(skip|SKIPPED) .*needs the program' "$RESULTS" "$LOGS"/*.log | grep -v 'program docker$'); then
    sed 's/^/  /' <<<"$skips" >"$LOGS/programs.log" # indented, or the summary would list the skips twice
    record FAIL programs "(a program is missing; see $LOGS/install.log, or add it to install_for in .ci/run)"
  fi
}

# finish repeats the failures, lists what was skipped and the slowest tests, and exits.
finish() {
  local name
  for name in $(awk '$1 == "FAIL" {print $2}' "$RESULTS"); do
    printf '\n=== %s failed; the end of %s\n' "$name" "$LOGS/$name.log"
    grep -v '^pass ' "$LOGS/$name.log" | tail -n 200 || true
  done

  printf '\n=== summary after %d s\n' "$SECONDS"
  (cd "$LOGS" && grep -H '^SKIPPED' ./*.log) || true
  (cd "$LOGS" && grep -H '^slow test' ./*.log | sort -k 3,3rn | head -n 15) || true
  cat "$RESULTS"
  awk '/^FAILED/ {print} /^tests: / {passed += $2; failed += $4}
    END {if (passed + failed) print "tests: " passed " passed, " failed " failed"}' "$LOGS"/*.log

  if has_failed; then
    exit 1
  fi
  exit 0
}

install_all() {
  local stage
  for stage; do
    install_for "$stage" >>"$LOGS/install.log" 2>&1 || echo "note: not all that $stage needs could be installed; see $LOGS/install.log"
  done
}

main() {
  # Steps are in process groups of their own, which a Ctrl-C does not reach.
  trap 'kill $(jobs -p) 2>/dev/null; exit 130' HUP INT TERM

  case $* in
  --call\ *) # how the script calls itself
    "${@:2}"
    exit
    ;;
  --parts)
    printf '%s\n' "${NIGHTLY[@]}"
    exit
    ;;
  '') set -- "${STAGES[@]}" ;;
  nightly) set -- "${NIGHTLY[@]}" ;;
  esac

  local stage
  for stage; do
    if ! is_in "$stage" "${STAGES[@]}" "${NIGHTLY[@]}" "${NIGHTLY[@]%-[0-9]*}"; then
      echo "there is no stage \"$stage\"; choose from: ${STAGES[*]} ${NIGHTLY[*]}" >&2
      exit 2
    fi
  done

  unset PACELINE_BIN
  rm -rf "$LOGS"
  mkdir -p "$LOGS"
  : >"$RESULTS"
  go version

  install_all "$@" &
  local installer=$!
  if [[ $1 == build ]]; then
    run_stages build
    shift
  fi
  wait "$installer"
  if has_failed; then
    finish
  fi

  run_stages "$@"
  check_programs
  finish
}
