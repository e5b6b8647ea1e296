/* Sends and receives without releasing the interpreter's lock. send, receive and receive_bytes each have a twin in
   sockets.py, which documents what they return and raise. */

#define PY_SSIZE_T_CLEAN
#include <Python.h>

#include <errno.h>
#include <limits.h>
#include <sys/socket.h>

#define SHORT_BYTES (64 * 1024) /* the kernel copies this in about 10 microseconds */

static PyObject *plain_type; /* socket.socket: others (TLS) are asked themselves */
static PyObject *name_data, *name_fileno, *name_send, *name_view;

/* The descriptor of a socket; -1 with an exception. */
static int
descriptor_of(PyObject *sock)
{
    PyObject *number = PyObject_CallMethodNoArgs(sock, name_fileno);
    if (number == NULL)
        return -1;
    long value = PyLong_AsLong(number);
    Py_DECREF(number);
    if (value >= 0 && value <= INT_MAX)
        return (int)value;
    if (!PyErr_Occurred()) { /* what a closed socket has */
        errno = EBADF;
        PyErr_SetFromErrno(PyExc_OSError);
    }
    return -1;
}

/* One send of data[begin:]: how many bytes it took, 0 if the socket is full; -1 with an exception. */
static Py_ssize_t
send_once(PyObject *sock, PyObject *data, Py_ssize_t begin)
{
    Py_ssize_t sent, size = PyBytes_GET_SIZE(data) - begin;
    if ((PyObject *)Py_TYPE(sock) == plain_type && size <= SHORT_BYTES) {
        int descriptor = descriptor_of(sock);
        if (descriptor < 0)
            return -1;
        do
            sent = send(descriptor, PyBytes_AS_STRING(data) + begin, (size_t)size, MSG_DONTWAIT | MSG_NOSIGNAL);
        while (sent < 0 && errno == EINTR);
        if (sent < 0)
            PyErr_SetFromErrno(PyExc_OSError);
    } else {
        PyObject *whole = PyMemoryView_FromObject(data);
        PyObject *rest = whole == NULL ? NULL : PySequence_GetSlice(whole, begin, begin + size);
        PyObject *number = rest == NULL ? NULL : PyObject_CallMethodOneArg(sock, name_send, rest);
        sent = number == NULL ? -1 : PyLong_AsSsize_t(number);
        Py_XDECREF(number);
        Py_XDECREF(rest);
        Py_XDECREF(whole);
    }
    if (sent < 0 && PyErr_ExceptionMatches(PyExc_BlockingIOError)) {
        PyErr_Clear();
        return 0;
    }
    return sent;
}

static PyObject *
send_(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t count)
{
    if (count != 2 || !PyBytes_Check(arguments[1])) {
        PyErr_SetString(PyExc_TypeError, "send(sock: socket, data: bytes)");
        return NULL;
    }
    Py_ssize_t total = 0, sent = 1;
    while (sent > 0 && total < PyBytes_GET_SIZE(arguments[1])) {
        sent = send_once(arguments[0], arguments[1], total);
        total += sent;
    }
    return sent < 0 ? NULL : PyLong_FromSsize_t(total);
}

/* recv into buffer.data, a bytearray: how many bytes came; -1 with an exception. */
static Py_ssize_t
receive_into(PyObject *sock, PyObject *buffer, PyObject *data, Py_ssize_t most)
{
    if (!PyByteArray_Check(data)) {
        PyErr_SetString(PyExc_TypeError, "Buffer.data is no bytearray");
        return -1;
    }
    Py_ssize_t size = PyByteArray_GET_SIZE(data);
    if (most <= 0 || most > size)
        most = size;
    if ((PyObject *)Py_TYPE(sock) != plain_type) {
        PyObject *view = PyObject_GetAttr(buffer, name_view);
        if (view == NULL)
            return -1;
        PyObject *number = PyObject_CallMethod(sock, "recv_into", "On", view, most);
        Py_DECREF(view);
        Py_ssize_t received = number == NULL ? -1 : PyLong_AsSsize_t(number);
        Py_XDECREF(number);
        return received;
    }
    int descriptor = descriptor_of(sock);
    if (descriptor < 0)
        return -1;
    ssize_t received;
    do
        received = recv(descriptor, PyByteArray_AS_STRING(data), (size_t)most, MSG_DONTWAIT);
    while (received < 0 && errno == EINTR);
    if (received < 0)
        PyErr_SetFromErrno(PyExc_OSError);
    return received;
}

/* receive and receive_bytes: (sock, buffer, most = 0). */
static PyObject *
receive_as(int as_bytes, PyObject *const *arguments, Py_ssize_t count)
{
    if (count != 2 && count != 3) {
        PyErr_SetString(PyExc_TypeError, "receive(sock: socket, buffer: Buffer, most: int = 0)");
        return NULL;
    }
    Py_ssize_t most = count == 3 ? PyLong_AsSsize_t(arguments[2]) : 0;
    if (most == -1 && PyErr_Occurred())
        return NULL;
    PyObject *data = PyObject_GetAttr(arguments[1], name_data), *result = NULL;
    if (data == NULL)
        return NULL;
    Py_ssize_t size = receive_into(arguments[0], arguments[1], data, most);
    if (size >= 0)
        result = as_bytes ? PyBytes_FromStringAndSize(PyByteArray_AS_STRING(data), size) : PyLong_FromSsize_t(size);
    Py_DECREF(data);
    return result;
}

static PyObject *
receive(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t count)
{
    return receive_as(0, arguments, count);
}

static PyObject *
receive_bytes(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t count)
{
    return receive_as(1, arguments, count);
}

static PyMethodDef functions[] = {
    {"receive", (PyCFunction)(void (*)(void))receive, METH_FASTCALL, NULL},
    {"receive_bytes", (PyCFunction)(void (*)(void))receive_bytes, METH_FASTCALL, NULL},
    {"send", (PyCFunction)(void (*)(void))send_, METH_FASTCALL, NULL},
    {NULL, NULL, 0, NULL},
};

static struct PyModuleDef definition = {
    .m_base = PyModuleDef_HEAD_INIT, .m_name = "_speedups", .m_size = -1, .m_methods = functions};

PyMODINIT_FUNC
PyInit__speedups(void)
{
    PyObject *sockets = PyImport_ImportModule("socket");
    if (sockets == NULL)
        return NULL;
    plain_type = PyObject_GetAttrString(sockets, "socket");
    Py_DECREF(sockets);
    name_data = PyUnicode_InternFromString("data");
    name_fileno = PyUnicode_InternFromString("fileno");
    name_send = PyUnicode_InternFromString("send");
    name_view = PyUnicode_InternFromString("view");
    if (!plain_type || !name_data || !name_fileno || !name_send || !name_view)
        return NULL;
    return PyModule_Create(&definition);
}
