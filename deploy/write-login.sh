#!/bin/sh
# Creates the password of Compose's Kafka and Redis at the first start, and writes it in each reader's format.
# The containers have different users, so the files are readable. Only root and Docker reach their volume.
set -eu
umask 022 # the entry point of Redis's image sets 077
if [ -e password ]; then
    exit 0
fi
password=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')

cat >kafka.jaas <<END
KafkaServer {
    org.apache.kafka.common.security.plain.PlainLoginModule required
    username="convoy" password="$password" user_convoy="$password";
};
END
echo "requirepass $password" >redis.conf
echo "redis://:$password@redis:6379/0" >CONVOY_REDIS
cat >CONVOY_KAFKA_OPTIONS <<END
{"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "convoy", "sasl.password": "$password"}
END
cat >colleague.env <<END
export CONVOY_KAFKA=127.0.0.1:9094 CONVOY_REDIS=redis://:$password@127.0.0.1:6390/0
export CONVOY_KAFKA_OPTIONS='$(cat CONVOY_KAFKA_OPTIONS)'
END

# This file comes last, and whole, so that the next start repeats an interrupted one.
echo "$password" >password.new
sync
mv password.new password
