"""Prints a TOTP code for the key on stdin. Argument: how many periods it is ahead."""

import base64
import hmac
import sys
import time

key = sys.stdin.read().strip()
period = int(time.time()) // 30 + int(sys.argv[1])
digest = hmac.digest(base64.b32decode(key + "=" * (-len(key) % 8)), period.to_bytes(8, "big"), "sha1")
offset = digest[-1] % 16
print(f"{int.from_bytes(digest[offset : offset + 4], 'big') % 2**31 % 10**6:06}")
