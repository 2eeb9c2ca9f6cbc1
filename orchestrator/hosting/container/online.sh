# Runs a step of the image's build with the user's mirrors and certificate authorities.
set -e
bundle=$(mktemp)
trap 'rm "$bundle"' EXIT
cat /etc/ssl/certs/ca-certificates.crt /opt/codeconvoy/certificates.pem > "$bundle"
export PIP_CERT="$bundle" NODE_EXTRA_CA_CERTS="$bundle" MAMBA_SSL_VERIFY="$bundle"
if [ -e /run/secrets/mirrors ]; then
    # The file has quoted assignments. npm's names are not those of shell variables, so `env` sets them.
    eval "set -- $(cat /run/secrets/mirrors) \"\$@\""
fi
env "$@"
