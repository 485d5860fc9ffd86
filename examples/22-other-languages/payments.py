# payments.py
import json, logging, math, os, time
from urllib.error import HTTPError
from urllib.request import Request, urlopen
import pulsar
from events import NAMESPACE, client, send

def serve(message):
    step = json.loads(message.properties()["pulsework-workflow-step"])
    key = step["idempotencyKey"]
    address = {name: step[name] for name in ("run", "at", "attempt")}
    expires_ms = message.publish_timestamp() + step.get("expiresAfterMs", math.inf)

    def reply(prefix, **fields):
        event_id = "{}/{run}/{at}/{attempt}".format(prefix, **address)
        send(step["replyTo"], step["id"], "step-done", eventId=event_id, payload=address | fields)

    if step.get("wantsReceipt") and time.time() * 1000 <= expires_ms:
        error = {"name": "Receipt", "message": "the handler has begun"}
        reply("begun", hasBegun=True, error=error, onlyFor="receipt")
    if time.time() * 1000 > expires_ms:
        error = {"name": "Error", "message": "the request has expired"}
        return reply("expired", isExpired=True, error=error, onlyFor=key)
    try:
        request = Request(os.environ["BANK_URL"], message.data(), {"Idempotency-Key": key})
        with urlopen(request, timeout=30) as response:
            reply("done", value=json.load(response))
    except HTTPError as error:
        if error.code != 402:
            raise
        reply("done", error={"name": "Declined", "message": "card declined"}, retry=False)

consumer = client.subscribe(
    f"persistent://{NAMESPACE}/payments", "payments",
    consumer_type=pulsar.ConsumerType.Shared, initial_position=pulsar.InitialPosition.Earliest)
while True:
    message = consumer.receive()
    try:
        serve(message)
        consumer.acknowledge(message)
    except Exception:
        logging.exception("payment failed")
        consumer.negative_acknowledge(message)
