#!/usr/bin/env bash
# Uses a cluster with a command.
#
# Usage: client.sh curl|etcdctl|kv use|count HOST:PORT,... [CERTS]
#
# The phases and the variables are those of client.py.
set -euo pipefail
name=$1 phase=$2 servers=$3 certs=${4:-}
url=http${certs:+s}://${servers%%,*}
case $name in
curl) options=(--silent --show-error --fail --max-time 10 --noproxy '*') ;;
etcdctl) options=(--endpoints "$url") ;;
kv) options=(--servers "$servers") ;;
esac
if [ -n "$certs" ]; then
    case $name:${TOKEN:+token} in
    kv:) options+=(--tls "$certs") ;;
    kv:token) options+=(--tls "$certs" --token-file "$certs/../token") ;;
    curl:token) options+=(--cacert "$certs/ca.pem" -H "Authorization: Bearer $TOKEN") ;;
    etcdctl:token) options+=(--cacert "$certs/ca.pem" --user "me:$TOKEN") ;;
    *) options+=(--cacert "$certs/ca.pem" --cert "$certs/client.pem" --key "$certs/client.key") ;;
    esac
fi

call() { curl "${options[@]}" "$url/v3/kv/$1" -d "$2"; }
encode() { base64 | tr -d '\n'; }

put() { # key; the value is "hello"
    case $name in
    curl) call put "{\"key\": \"$(printf %s "$1" | encode)\", \"value\": \"aGVsbG8=\"}" ;;
    *) "$name" "${options[@]}" put "$1" hello ;;
    esac
}

# In bash 3.2, a false [[ ]] does not end the script.
expect() { # text, part
    [[ $1 = *"$2"* ]] || { echo "$1 instead of $2" && exit 1; }
}

if [ "$phase" = count ]; then
    for ((number = 1; ; number++)); do
        if text=$(put "count/$RUN/$number" 2>&1); then
            echo "call $number ok"
        else
            echo "call $number error $(tail -n 1 <<<"$text")"
        fi
        if ((number >= 200)) && [ -e "$STOP" ]; then exit; fi
        sleep 0.02
    done
fi

put greeting >/dev/null
if [ "$name" != curl ]; then
    expect "$("$name" "${options[@]}" get greeting)" hello
    exit
fi
expect "$(call range '{"key": "Z3JlZXRpbmc="}')" '"value":"aGVsbG8="'
create='{"compare": [{"key": "bG9jaw==", "target": "VERSION"}],
    "success": [{"requestPut": {"key": "bG9jaw==", "value": "bWU="}}],
    "failure": [{"requestRange": {"key": "bG9jaw=="}}]}'
expect "$(call txn "$create")" '"succeeded":true'
expect "$(call txn "$create")" '"response_range"'
# curl asks before it sends more than a megabyte.
big=$(head -c 1000000 /dev/zero | encode)
printf '{"key": "YmlnCg==", "value": "%s"}' "$big" | call put @- >/dev/null
