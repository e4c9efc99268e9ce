"""System calls that the module ``os`` lacks in some builds of Python, such as conda-forge's."""

import ctypes
import os
from ctypes import byref, c_char_p, c_int64, c_size_t

RWF_DSYNC = 2
libc = ctypes.CDLL(None, use_errno=True)


class Vector(ctypes.Structure):
    _fields_ = [("base", c_char_p), ("length", c_size_t)]


def checked(result):
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def copy_file_range(source, target, length):
    return checked(libc.copy_file_range(source, None, target, None, c_size_t(length), 0))


def fallocate(descriptor, mode, offset, length):
    checked(libc.fallocate64(descriptor, mode, c_int64(offset), c_int64(length)))


def pwrite(descriptor, data, offset, flags):
    return checked(libc.pwritev2(descriptor, byref(Vector(data, len(data))), 1, c_int64(offset), flags))
