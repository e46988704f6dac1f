#!/bin/bash
# Grades a class as a job array of Slurm: each task grades one part. In this repository, on a disk
# that all nodes share and that has file locks:
#
#   cargo build --package staff
#   umask 077    # the logs have grades
#   sbatch --array=1-16 grading/grade.slurm --points grading/raft.toml --term term.toml \
#       --secret @key --submission inbox/* --out results/lab3
#
# The tables in --out are complete when every task has succeeded. Slurm starts a task again when its
# node is lost. Repeat the command at any time: it skips submissions that are graded and unchanged.
# To repeat single tasks, name the number of all parts: PARTS=16 sbatch --array=3,7 ...
#
# Each node builds on its own disk, in BUILD. `grading/test-spread` tests this recipe.
#SBATCH --job-name=lab-grade
#SBATCH --cpus-per-task=2
#SBATCH --requeue
#SBATCH --open-mode=append
set -euo pipefail
cores=${SLURM_CPUS_PER_TASK:-1}
CARGO_BUILD_JOBS=$cores exec "${STAFF:-target/debug/staff}" grade "$@" --new --jobs "$cores" \
    --build "${BUILD:-${TMPDIR:-/tmp}/lab-grade-build-$UID}" \
    --part "$SLURM_ARRAY_TASK_ID/${PARTS:-$SLURM_ARRAY_TASK_MAX}"
