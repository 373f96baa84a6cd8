"""Writes recordings with true, missing and false durations into a folder. Each name begins with the milliseconds that FFmpeg decodes."""

import io
import math
import random
import struct
import sys
from array import array
from collections.abc import Iterator
from pathlib import Path

import av

SECONDS = 12
# Container, codec and samples a second.
FORMATS = [
    ("wav", "pcm_s16le", 16000),
    ("wav", "pcm_s24le", 48000),
    ("wav", "pcm_mulaw", 8000),
    ("wav", "adpcm_ima_wav", 16000),
    ("wav", "libmp3lame", 16000),
    ("aiff", "pcm_s16be", 22050),
    ("mp3", "libmp3lame", 8000),
    ("mp3", "libmp3lame", 24000),
    ("mp3", "libmp3lame", 44100),
    ("mp2", "mp2", 48000),
    ("adts", "aac", 24000),
    ("flac", "flac", 11025),
    ("flac", "flac", 44100),
    ("ogg", "libopus", 48000),
    ("ogg", "vorbis", 44100),
    ("ogg", "flac", 16000),
    ("webm", "libopus", 48000),
    ("webm", "vorbis", 44100),
    ("matroska", "aac", 16000),
    ("matroska", "libmp3lame", 44100),
    ("ipod", "aac", 44100),
    ("ipod", "alac", 16000),
    ("mp4", "libopus", 48000),
    ("mov", "aac", 16000),
]


class Pipe(io.BytesIO):
    """An encoder can't go back in it to write the duration."""

    def seekable(self) -> bool:
        return False


def encoded(container: str, codec: str, rate: int, out: io.BytesIO) -> bytes:
    noise = random.Random(1)
    tone = array("h", (int(8000 * math.sin(at / 9)) + noise.randrange(500) for at in range(rate))).tobytes()
    is_fragmented = container in ("ipod", "mp4", "mov") and not out.seekable()
    options = {"movflags": "empty_moov", "frag_duration": "1000000"} if is_fragmented else {}
    with av.open(out, "w", container, options=options) as file:
        stream = file.add_stream(codec, rate=rate, options={"strict": "experimental"})
        if (codec, rate) == ("libmp3lame", 44100):
            # At a higher bit rate, PyAV 19 fails when it flushes this encoder.
            stream.bit_rate = 64000
        for second in range(SECONDS):
            frame = av.AudioFrame(format="s16", layout="mono", samples=rate)
            frame.planes[0].update(tone if second % 3 else bytes(len(tone)))
            frame.sample_rate = rate
            frame.pts = second * rate
            file.mux(stream.encode(frame))
        file.mux(stream.encode(None))
    return out.getvalue()


def decoded_millis(data: bytes) -> int:
    with av.open(io.BytesIO(data)) as file:
        return round(sum(1000 * frame.samples / frame.sample_rate for frame in file.decode(audio=0)))


def falsified(container: str, data: bytes) -> Iterator[bytes]:
    """Yields the file with a header that claims almost no duration."""
    one = struct.pack(">I", 1)
    # A mark, the distance from it, and what is written there.
    edits = {
        "wav": [(b"data", 4, bytes(4)), (b"fmt ", 16, struct.pack("<I", 10**8))],
        "mp3": [(b"Info", 8, one)],
        "flac": [(b"fLaC", 22, one)],
        "webm": [(b"\x44\x89\x88", 3, struct.pack(">d", 1))],
        "ipod": [(b"mdhd", 20, one), (b"mvhd", 20, one)],
        "mov": [(b"stts", 16, one), (b"mdhd", 16, struct.pack(">I", 10**9))],
    }
    for mark, distance, value in edits.get(container, []):
        at = data.index(mark) + distance
        yield data[:at] + value + data[at + len(value) :]


def main() -> None:
    for container, codec, rate in FORMATS:
        whole, piped = (encoded(container, codec, rate, out) for out in (io.BytesIO(), Pipe()))
        millis = decoded_millis(whole)
        files = {f"{millis}-whole": whole, f"{millis}-piped": piped}
        files |= {f"{millis}-false{index}": data for index, data in enumerate(falsified(container, whole))}
        if container in ("mp3", "adts", "ogg"):
            files[f"{2 * millis}-joined"] = 2 * whole
        for name, data in files.items():
            Path(sys.argv[1], f"{name}-{codec}-{rate}.{container}").write_bytes(data)


if __name__ == "__main__":
    main()
