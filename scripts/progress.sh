# Estimates how long a build has left; to be sourced in the repository's root.
#
# A count of crates says little, because a tenth of them takes most of the time. So each crate is weighed by its CPU
# seconds in scripts/build-costs.txt, and the pace is that of this machine so far.

report_seconds=20
# Crates wait for each other, so further processors gain little.
processors=$(($(nproc) > 6 ? 6 : $(nproc)))
# The pace of the machine that measured the costs counts as this many seconds of evidence.
prior_seconds=300

# Prints "crate seconds" for the goal $1. The crate `*` stands for all the small ones together.
costs_of() {
  awk -v goal="$1" '$1 == "crate" { for (i = 2; i <= NF; i++) if ($i == goal) column = i; next }
    column { print $1, $column }' scripts/build-costs.txt
}

minutes_from_nothing() {
  costs_of "$1" | awk -v processors=$processors '{ sum += $2 } END { print int(sum / processors / 60) + 1 }'
}

# Turns cargo's JSON into lines of "crate is_fresh".
finished_crates() {
  stdbuf -oL sed -nE '/"kind":\["custom-build"/d
    s/^\{"reason":"compiler-artifact".*"name":"([^"]+)".*"fresh":(true|false)\}$/\1 \2/p'
}

# Reads cargo's JSON, and regularly prints the share of the work that is done and the time that remains.
show_progress() {
  local -A cost_ms=()
  local crate seconds is_fresh cost packages left_ms=0 done_ms=0 next=$report_seconds latest='' status
  while read -r crate seconds; do
    cost_ms[_$crate]=$((seconds * 1000)) left_ms=$((left_ms + seconds * 1000))
  done < <(costs_of "$1")
  packages=$(cargo tree --locked --workspace --quiet --prefix none | cut -d ' ' -f 1,2 | sort -u | wc -l)
  local small_ms=$((${cost_ms['_*']} / (packages - ${#cost_ms[@]})))
  SECONDS=0
  finished_crates | while true; do
    status=0
    read -r -t $report_seconds crate is_fresh || status=$?
    if ((status == 0)); then
      crate=${crate//-/_}
      cost=${cost_ms[_$crate]:-$small_ms}
      unset "cost_ms[_$crate]"
      left_ms=$((left_ms > cost ? left_ms - cost : 0))
      if [ "$is_fresh" = false ]; then done_ms=$((done_ms + cost)) latest=$crate; fi
    elif ((status <= 128)); then
      break
    fi
    if ((SECONDS >= next)); then
      next=$((SECONDS + report_seconds))
      seconds=$((left_ms * (SECONDS + prior_seconds) / (done_ms + prior_seconds * processors * 1000)))
      echo "  $((100 * done_ms / (done_ms + left_ms + 1))) % after $((SECONDS / 60)) min," \
        "about $((seconds / 60 + 1)) min left${latest:+; compiled $latest}"
    fi
  done
}
