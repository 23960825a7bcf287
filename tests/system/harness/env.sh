# Lets Python find the package `harness`. Every script that starts a test in Python sources this file, from the root
# of the repository or with that root in $repository.
export PYTHONPATH="${repository:-$PWD}/tests/system"
export PYTHONDONTWRITEBYTECODE=1
