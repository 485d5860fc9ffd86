# orders.py
import json, os
from urllib.parse import quote
from urllib.request import Request, urlopen

def call(method, order_id, suffix="", body=None):
    url = f"{os.environ['ORDERS_URL']}/{quote(order_id, safe='')}{suffix}"
    data = None if body is None else json.dumps(body).encode()
    with urlopen(Request(url, data, method=method), timeout=40) as response:
        return json.load(response)

def place(order_id, order):
    return call("PUT", order_id, body=order)

def wait(order_id):
    state = call("GET", order_id)
    while state["status"] == "running":
        state = call("GET", order_id, "?waitMs=5000")
    return state
